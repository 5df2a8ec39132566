"""What to confirm before one run is cancelled, withdrawn or deleted."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from durable_console._service.actions import descendants, entity_guards, giving_up
from durable_console._service.actions.descendants import Children
from durable_console._service.confirmations.confirmation import Confirmation, Hazard, Subject
from durable_console._service.reading import other_queues
from durable_console._service.reading.entities import read_role
from durable_console._service.reading.former_children import FormerChildren
from durable_console._service.recovery.consequences import DAMAGED, consequences_of
from durable_console._service.status.nouns import noun_for
from durable_console._service.text.formatting import as_text, count, shortened
from durable_core import Store
from durable_core.contract import Listed
from durable_core.engines.records import command_line
from durable_flow._recovery.families import Families, Unreadable
from durable_flow.entities._records.forms import WHOLE_REQUEST
from durable_flow.runtime._interface.clients import Owed
from durable_flow.runtime.history.reasons import JOB_STEP

ENDS_WORK = Hazard.DROPS_WORK, Hazard.IS_FINAL

_GIVES_UP = (
    "The step raises Cancelled, although it may have taken effect. The outer cleanup then runs, "
    "even if the workflow has compensated already."
)
_DISMISSES = "It ends as cancelled even if its cleanup fails. Undo by hand what is left."
# For each choice about a deleted workflow's children: the button's label, and the effect.
_FOR_CHILDREN: Mapping[Children | None, tuple[str, str]] = {
    None: ("Delete permanently", ""),
    "keep": ("Delete, and keep its descendants", "Its children keep their inputs and results."),
    "delete": (
        "Delete with its descendants",
        "This includes any children that begin before you confirm. They do not clean up, and "
        "run a second time if you start it again.",
    ),
}


def giving_up_of(step: str) -> str:
    """Returns " and give up the step ..." for a cancellation's prompt, or "" if there is none."""
    return f" and give up the step {step!r}" if step not in ("", WHOLE_REQUEST) else ""


async def of_cancellation(
    store: Store, one: Listed, give_up: str = "", *, dismiss: bool = False
) -> Confirmation:
    """Describes a cancellation. Raises: `ValueError` if it would be refused."""
    await entity_guards.check_cancel(store, one.workflow)
    if one.state == "finished":
        raise ValueError(f"{one.workflow} has ended already")
    await giving_up.check_step(store, [one], give_up)
    families = Families(store)
    consequences = await consequences_of(families, "cancel", [one], give_up=give_up)
    label, effect = await _name_cancellation(store, one, give_up)
    if dismiss:
        label, effect = "End it", _DISMISSES
    return Confirmation(
        verb="cancel",
        what=one.workflow + giving_up_of(give_up),
        label=label,
        hazards=ENDS_WORK,
        effect=effect,
        subjects=[await _subject(families, one)],
        notes=[*giving_up.warn_of_near_miss([one], give_up), *consequences],
        decisive=(one.workflow, give_up, dismiss),
    )


async def _name_cancellation(store: Store, one: Listed, give_up: str) -> tuple[str, str]:
    """Returns the label of a cancellation's button, and a sentence on its effect."""
    if await read_role(store, one.workflow) == "request":
        # The effect depends on the request's progress, so the notes describe it.
        return ("Skip the request" if give_up else "Cancel the request"), ""
    if give_up:
        return f"Give up the step {give_up!r}", _GIVES_UP
    if await noun_for(store, [one]) == "job":
        return "Cancel the job", "The job is stopped, and is not retried."
    return "Cancel the workflow", "The workflow runs its cleanup and ends, and so do its children."


def of_withdrawal(job: str) -> Confirmation:
    """Describes the cancellation of a job that has not begun."""
    return Confirmation(
        verb="withdraw",
        what=job,
        label="Withdraw the job",
        hazards=[Hazard.DROPS_WORK],
        effect="Unless the job has begun, it never runs, and ends as cancelled.",
        subjects=[Subject(job)],
        decisive=job,
        is_spelled_out=True,
    )


class Deletion(NamedTuple):
    """The confirmation of a deletion, and the descendants that the operator must decide about.

    `undecided` maps each descendant to its parent. It is empty once the operator has chosen.
    """

    confirmation: Confirmation
    undecided: Mapping[str, str]


async def of_deletion(
    store: Store, one: Listed, children: Children | None, former: FormerChildren
) -> Deletion:
    """Describes a deletion. Raises: `ValueError` if this store cannot make it."""
    other_queues.check_can_change(store, one)
    parents: Mapping[str, str] = {}
    if children != "keep":
        parents = await descendants.find_descendants(store, [one.workflow], former)
    deletes_children = children == "delete"
    below = await descendants.read_deletable(store, list(parents)) if deletes_children else []
    families = Families(store)
    notes = await consequences_of(
        families, "delete", [one, *below], deletes_children=deletes_children
    )
    if not notes and _may_be_in_saga(one):
        cancel = command_line("cancel", one.workflow)
        notes = [f"Deleting runs no cleanup and no undo of a saga, unlike `{cancel}`."]
    what = f"{one.workflow} and its {count(one.records, 'record')}"
    effect = "" if one.state == "finished" else "It stops immediately, without cleanup."
    if await read_role(store, one.workflow) == "line":
        what, effect = f"the entity {one.workflow}", ""
    label, of_children = _FOR_CHILDREN[children]
    owed = await descendants.find_all_owed(store, [one, *below])
    confirmation = Confirmation(
        verb="delete",
        what=what + with_descendants(len(below)),
        label=label,
        hazards=hazards_of_deleting([one, *below], owed),
        effect=" ".join(filter(None, [effect, of_children, describe_owed(owed)])),
        subjects=[await _subject(families, one)],
        others=[child.workflow for child in below],
        notes=[*notes, *former.notes],
        decisive=(one.workflow, children),
    )
    return Deletion(confirmation, parents if children is None else {})


def with_descendants(number: int) -> str:
    """Returns ", with N descendants" for a deletion's prompt, or "" if there are none."""
    return f", with {count(number, 'descendant')}" if number else ""


def describe_owed(owed: Sequence[Owed]) -> str:
    """Returns a sentence on the undos that a deletion drops, or "" if there are none."""
    if not owed:
        return ""
    said = owed[0].describe()
    more = f" The same holds for {count(len(owed) - 1, 'more saga')}." if owed[1:] else ""
    return f"{said[0].upper()}{said[1:]}.{more}"


def hazards_of_deleting(runs: Sequence[Listed], owed: Sequence[Owed]) -> tuple[Hazard, ...]:
    """Returns the hazards of deleting runs. It drops no work if all of them have finished."""
    if owed:
        return Hazard.DROPS_WORK, Hazard.DROPS_UNDOS, Hazard.IS_FINAL
    return (Hazard.IS_FINAL,) if all(one.state == "finished" for one in runs) else ENDS_WORK


def of_deleting_counter(counter: str) -> Confirmation:
    """Describes the deletion of the counter of `start_next`."""
    return Confirmation(
        verb="delete",
        what=f"the counter {counter}",
        label="Delete the counter",
        hazards=[Hazard.IS_FINAL],
        effect="",
        notes=["Without the counter, new runs reuse the idempotency keys of deleted runs."],
        decisive=counter,
    )


def of_purge(scope: str) -> Confirmation:
    """Describes the deletion of the finished runs that `scope` counts."""
    return Confirmation(
        verb="delete",
        what=scope,
        label="Delete them",
        hazards=[Hazard.IS_FINAL],
        effect="",
        decisive=scope,
    )


def _may_be_in_saga(one: Listed) -> bool:
    """Returns whether a run could be inside a saga, which records nothing until a step fails."""
    is_in_flight = one.moved is not None and one.state not in ("finished", "failed")
    return is_in_flight and all(wait.key != JOB_STEP for wait in one.waiting)


async def _subject(families: Families, one: Listed) -> Subject:
    """Returns a run as a `Subject`. For an entity's request, it adds the message, unlike the id."""
    with suppress(Unreadable, *DAMAGED):  # the notes report an unreadable or damaged run
        member = await families.read(one.workflow, one)
        if member is not None and member.request is not None:
            message = member.request.message
            text = f"{message.kind} {shortened(as_text(message.value), 2_000)}".strip()
            kind = "timer" if member.request.is_timer else "message"
            return Subject(one.workflow, detail=f"Its {kind}: {text}")
    return Subject(one.workflow)
