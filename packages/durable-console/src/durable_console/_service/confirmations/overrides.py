"""What to confirm before an operator retries, forces or forks a run, or supplies a result."""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from durable_console._service.actions.bulk import BulkJob
from durable_console._service.confirmations.confirmation import Confirmation, Hazard, Subject
from durable_console._service.confirmations.endings import ENDS_WORK
from durable_console._service.reading import other_queues
from durable_console._service.reading.held import HeldRun
from durable_console._service.recovery.forcing import describe_repeats
from durable_console._service.recovery.held import effect_of_force, refusal_of_force
from durable_console._service.recovery.notes import of_deadlines
from durable_console._service.recovery.offers import MOST_SIBLINGS
from durable_console._service.recovery.reuniting import MAY_RUN_AGAIN
from durable_console._service.recovery.supplying import Target
from durable_console._service.recovery.surveys import Survey
from durable_console._service.text.formatting import as_text, count, first_few, headline, shortened
from durable_core import Store, keys
from durable_core.contract import Listed
from durable_flow._recovery.families import Families, Unreadable
from durable_flow._saga.records import UNDO
from durable_flow.fork._fork import plan_fork
from durable_flow.runtime._interface.histories import Inspection
from durable_flow.runtime.history import History

_MARKER = "durable:"
_FORCES = (
    "A forced retry does not undo what has followed the failure, such as a refund, and may repeat "
    "work that has taken effect."
)


async def of_retry(
    store: Store, job: BulkJob, notes: Sequence[str] = (), *, is_complete: bool = False
) -> Confirmation:
    """Describes a retry after `BulkJob.examine`. It has hazards only if forced or overdue.

    In a large batch, only the first runs say what they would repeat, unless `is_complete` is set.
    """
    survey = job.survey or Survey()
    deadlines = survey.deadlines(job.workflows, job.noun)
    what, counted = job.scope, count(len(job.workflows), job.noun)
    if job.is_named and job.workflows:
        what = counted = job.workflows[0].workflow
    overdue = sorted(one.workflow for one in job.workflows if one.workflow in survey.overdue)
    named = what if job.is_named else ""  # a filter's selection is checked separately
    plain = Confirmation(
        verb="retry",
        what=what,
        label=f"Retry {counted}",
        hazards=ENDS_WORK if deadlines else [],
        effect="" if deadlines else _effect_of_retry(job),
        subjects=[Subject(one.workflow) for one in job.workflows],
        notes=deadlines if job.is_named else notes,
        decisive=(named, overdue),
    )
    if job.is_safe:
        return plain
    forced = await _forced(store, job, survey, None if is_complete else MOST_SIBLINGS)
    return replace(
        plain,
        label=f"Force the retry of {counted}",
        hazards=[Hazard.OVERRIDES, *plain.hazards],
        effect=_FORCES,
        subjects=[*forced, *(one for one in plain.subjects if one.workflow not in survey.cautions)],
        decisive=(plain.decisive, sorted((one.workflow, one.caution) for one in forced)),
        is_spelled_out=job.is_named and not (forced or deadlines),
    )


def _effect_of_retry(job: BulkJob) -> str:
    if job.noun == "job":
        return "Each runs again, with all its attempts."
    return "A workflow resumes where it stopped, and a job runs again."


async def _forced(store: Store, job: BulkJob, survey: Survey, most: int | None) -> list[Subject]:
    """Returns the runs with a caution. The first ones say what a forced retry repeats."""
    runs = [one for one in job.workflows if one.workflow in survey.cautions]
    families = Families(store)
    repeats = {
        one.workflow: await describe_repeats(families, one)
        async for one in families.each(runs[:most])
    }
    return [
        Subject(one.workflow, survey.reason(one.workflow), repeats.get(one.workflow, ""))
        for one in runs
    ]


def of_forcing_held(run: HeldRun) -> Confirmation:
    """Describes how a held workflow would go on. Raises: `ValueError` if a force cannot help."""
    if not run.at.may_force:
        raise ValueError(refusal_of_force(run.workflow, run.at))
    what = f"{run.workflow} to go on without {run.at.call!r}"
    return Confirmation(
        verb="force",
        what=what,
        label=f"Force {what}",
        hazards=[Hazard.OVERRIDES, Hazard.IS_FINAL],
        effect="",
        subjects=[Subject(run.workflow)],
        notes=[headline(run.listed.reason or ""), effect_of_force(run.at)],
        decisive=what,
    )


def of_rerun(job: str) -> Confirmation:
    """Describes the forced retry of a job that has ended as cancelled."""
    return Confirmation(
        verb="retry",
        what=f"{job}, which was cancelled",
        label=f"Force the retry of {job}",
        hazards=[Hazard.OVERRIDES],
        effect="It runs again under the same id, from its last checkpoint.",
        subjects=[Subject(job)],
        decisive=job,
        is_spelled_out=True,
    )


async def of_fork(store: Store, one: Listed, new: str, before: str, *, force: bool) -> Confirmation:
    """Describes a fork, with the completed calls that it repeats. Raises: `ValueError`."""
    other_queues.check_can_change(store, one)
    records, copied, caution = await plan_fork(store, one.workflow, new, before, force=force)
    kept = set(_calls_in(copied))
    names = [repr(call) for call in _calls_in(records) if call not in kept]
    detail = f"It repeats {first_few(names)}." if names else "It repeats no completed call."
    return Confirmation(
        verb="fork",
        what=f"{one.workflow} before {before!r}, as {new}",
        label="Force the fork" if caution else "Fork it",
        hazards=[Hazard.OVERRIDES, Hazard.IS_FINAL] if caution else [Hazard.IS_FINAL],
        effect="That call and all later ones run again with new idempotency keys, also a payment.",
        subjects=[Subject(one.workflow, caution, detail)],
        decisive=(one.workflow, new, before, caution),
        is_spelled_out=True,
    )


def _calls_in(records: History) -> list[str]:
    """Returns the calls that have a result or a child, without a saga's undos and markers."""
    children = Inspection(records).started_children
    # Children come first, so that they are still named when a long list is shortened.
    calls = dict.fromkeys([*children, *records])
    own = (call for call in calls if not keys.is_reserved(call))
    return [call for call in own if not call.startswith((UNDO, _MARKER))]


def of_starting_unknown(parent: str, children: Sequence[str]) -> Confirmation:
    """Describes the start of awaited children that the store does not have."""
    return Confirmation(
        verb="start",
        what=f"{count(len(children), 'child', 'children')} of {parent}, such as {children[0]}",
        label="Start them",
        hazards=[Hazard.OVERRIDES],
        effect=MAY_RUN_AGAIN,
        subjects=[Subject(child) for child in children],
        decisive=children,
        is_spelled_out=True,
    )


async def of_supply(store: Store, target: Target, value: object) -> Confirmation:
    """Describes the record of a result in place of the call's own."""
    caller = target.caller
    overdue: list[str] = []
    with suppress(Unreadable):  # an unreadable family stays failed anyway, with a caution
        if not target.is_pivot and target.call not in target.member.children:
            overdue = await Families(store).find_overdue(caller)
    # Quote a string, so that the text "7" looks different from the number 7.
    text = json.dumps(value, ensure_ascii=False) if isinstance(value, str) else as_text(value)
    result = shortened(text, 2_000)
    return Confirmation(
        verb="record",
        what=f"{shortened(result, 80)} as the result of {target.call!r} of {caller.workflow}",
        label="Record the result",
        hazards=ENDS_WORK if overdue else [Hazard.IS_FINAL],
        effect="The call does not run again, and the workflow takes this for its result.",
        subjects=[Subject(caller.workflow, detail=f"The result of {target.call!r}: {result}")],
        notes=[of_deadlines(overdue)] if overdue else [],
        decisive=(caller.workflow, target.call, text),
        is_spelled_out=not overdue,
    )
