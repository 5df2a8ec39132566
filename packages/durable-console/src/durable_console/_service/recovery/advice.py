"""What a person can do about one workflow. Every offer of an action is made here."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from durable_console._service.reading.queries import FAILING
from durable_console._service.recovery.cautions import Caution, find_cautions
from durable_console._service.recovery.families import Families, Unreadable
from durable_console._service.recovery.futility import Futility, find_futility
from durable_console._service.recovery.members import Member
from durable_console._service.run_history.numbered_runs import is_numbered
from durable_console._service.text.formatting import is_named_step
from durable_core import keys
from durable_core._flow import HoldUp, command_line
from durable_core.contract import Listed
from durable_flow._timeline.status import has_catalog

_DIGEST = re.compile(r"/[0-9a-f]{32}(/|$)")  # of the parent's id, in the default id of a child
_MOST_RELATIVES = 200  # that are read to offer the retry of a parent
_MOST_NAMED = 3  # calls in a sentence


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a workflow."""

    workflow: str
    name: str


@dataclass(frozen=True, slots=True)
class Action:
    """Something that a person can do.

    Attributes:
        workflow: The member of the family that it is for.
        said: When to do it, or what for.
        command: What to type, or "" if there is no command.
        runs: The failed calls that it runs again.
        is_safe: Whether the command has `--safe`.
    """

    kind: Literal[
        "supply", "retry", "give up", "stop waiting", "cancel", "delete", "fork", "start", "by hand"
    ]
    workflow: str
    said: str
    command: str = ""
    step: str = ""
    runs: Sequence[Call] = ()
    is_safe: bool = False

    @property
    def effect(self) -> str:
        """A sentence on what it runs, or ""."""
        calls = [
            f"{call.name!r} of {call.workflow}" if is_named_step(call.name) else call.workflow
            for call in self.runs[:_MOST_NAMED]
        ]
        others = len(self.runs) - len(calls)
        more = f" and {others} more" if others else ""
        return f"That runs {', '.join(calls)}{more} again." if calls else ""

    def __str__(self) -> str:
        return f"{self.said}: {self.command}" if self.command else self.said


@dataclass(slots=True)
class Recovery:
    """The advice for one workflow.

    Attributes:
        futility: Why a retry cannot help, or "".
        actions: What to consider first comes first.
        parent_to_retry: The outermost failed parent whose retry reaches this workflow, or "".
    """

    cautions: list[Caution] = field(default_factory=list[Caution])
    futility: str = ""
    actions: list[Action] = field(default_factory=list[Action])
    parent_to_retry: str = ""
    hold_up: HoldUp | None = None


async def advise(families: Families, one: Listed) -> Recovery:
    """Reads a workflow's family, and returns what a person can do."""
    recovery = Recovery(await find_cautions(families, one))
    futility = None
    runs: list[Call] = []
    of_sagas: list[Action] = []
    with suppress(Unreadable):  # a caution says so
        if member := await families.read(one.workflow, one):
            recovery.hold_up = member.hold_up
            of_sagas += _ways_past_undos(member)
            futility = await find_futility(families, member)
            runs = [] if futility else await _calls_to_run(families, member)
            is_unwanted = any(caution.kind == "cancellation" for caution in recovery.cautions)
            if not is_unwanted and (parents := await families.retrying_parents(member)):
                recovery.parent_to_retry = parents[-1].workflow
            recovery.actions += _ways_past_families(member)
    recovery.actions += _supplies(families, recovery.cautions)
    if not has_catalog(families.store):  # which every command but `show` needs
        return recovery
    reruns: list[Action] = []
    if futility is not None:
        recovery.futility = futility.said
        if futility.call:
            reruns.append(await run_anew(families, futility, recovery.cautions))
    if _is_retry_offered(one, recovery, futility):
        of_parent = await _retry_of_parent(families, recovery)
        reruns.append(of_parent or _retry(one.workflow, recovery, runs))
    endings = list(_endings(one.workflow, recovery))
    recovery.actions += [*reruns, *endings] if recovery.hold_up else [*endings, *reruns]
    recovery.actions += of_sagas
    return recovery


async def _retry_of_parent(families: Families, recovery: Recovery) -> Action | None:
    """Returns the retry that brings the whole family on, if that is safe."""
    if not recovery.parent_to_retry or recovery.cautions or recovery.futility or recovery.hold_up:
        return None
    few = Families(families.store, most=_MOST_RELATIVES)
    with suppress(Unreadable):
        parent = await few.read(recovery.parent_to_retry)
        if parent is None or await find_cautions(few, parent.listed):
            return None
        if not await find_futility(few, parent):
            action = _retry(parent.workflow, Recovery(), await _calls_to_run(few, parent))
            return replace(action, said="To retry it through its parent")
    return None


async def _calls_to_run(families: Families, top: Member) -> list[Call]:
    found: list[Call] = []
    if not top.is_failed or await families.is_overdue(top):
        return found
    async for member in families.reached_by_retry(top):
        if member.is_failed:
            calls = member.reruns or filter(None, [await families.failed_step(member)])
            steps = (call for call in calls if call not in member.children)
            found += [Call(member.workflow, step) for step in steps if step not in member.records]
    return found


def _supplies(families: Families, cautions: Sequence[Caution]) -> Iterator[Action]:
    for caution in cautions:
        if not caution.takes_result:
            continue
        workflow, step = caution.workflow, caution.call
        when = "If it took effect" if caution.kind == "lost attempt" else "Once its work is done"
        said = f"{when}, record the result of {step!r}"
        if has_catalog(families.store):
            command = command_line("supply", workflow, step, "VALUE", options=["--safe"])
            yield Action("supply", workflow, said, command, step, is_safe=True)
        else:
            method = "mend" if caution.kind == "torn step" else "supply"
            code = f"await store.checkpointer.{method}({workflow!r}, {step!r}, result)"
            yield Action("supply", workflow, f"{said}, and then call `revive`", code, step)


def _ways_past_families(member: Member) -> Iterator[Action]:
    """Offers to end the wait of a cancelled parent for a failed child. [RUN-CANCEL-FAMILY]"""
    if not member.is_cancelled or keys.CANCELLED in member.records or member.hold_up:
        return
    for wait in member.listed.waiting:
        child = member.children.get(wait.key)
        if wait.kind == "child" and child in member.failed_children:
            said = (
                f"Its cleanup begins when {child} and the workflows below it have stopped. To "
                "clean up now, although their work may still take effect"
            )
            command = command_line("cancel", member.workflow, options=["--give-up", wait.key])
            yield Action("stop waiting", member.workflow, said, command, wait.key)


def _is_retry_offered(one: Listed, recovery: Recovery, futility: Futility | None) -> bool:
    if one.state not in FAILING or (futility is not None and not futility.call):
        return False
    if recovery.hold_up is not None and recovery.hold_up.cause == "raised":
        return False
    return not any(it.kind in ("unknown outcome", "torn step") for it in recovery.cautions)


def _conditions(
    cautions: Sequence[Caution], *, is_futile: bool = False, is_anew: bool = False
) -> str:
    """Returns what has to be true for a failed call to run again, or ""."""
    kinds = {caution.kind for caution in cautions}
    conditions = {
        "its code has changed": is_futile,
        "the lost attempt had no effect": bool(kinds & {"lost attempt", "unknown outcome"}),
        "nothing compensates for the failure": is_anew or bool(kinds & {"later call", "relative"}),
        "its work is wanted in spite of the cancellation": "cancellation" in kinds,
        "you have checked its family": "unread" in kinds,
    }
    return " and ".join(text for text, applies in conditions.items() if applies)


def _retry(workflow: str, recovery: Recovery, runs: Sequence[Call]) -> Action:
    needed = _conditions(recovery.cautions, is_futile=bool(recovery.futility))
    said = f"Retry it only if {needed}" if needed else "To retry it"
    command = retry_command(workflow, is_safe=not recovery.cautions)
    return Action("retry", workflow, said, command, runs=runs, is_safe=not recovery.cautions)


def retry_command(workflow: str, *, is_safe: bool = True) -> str:
    """Returns the command line that retries a workflow."""
    return command_line("retry", workflow, options=["--safe"] if is_safe else [])


def parent_note(parent: str) -> str:
    """Returns what to do for a `parent_to_retry` after its child has resumed alone."""
    return (
        f"Its parent {parent} stays failed. Retry that once the child has finished: "
        f"{retry_command(parent)}"
    )


def _endings(workflow: str, recovery: Recovery) -> Iterator[Action]:
    cancel = command_line("cancel", workflow)
    hold_up = recovery.hold_up
    if hold_up is None:
        acted = {one.workflow for one in recovery.cautions if one.kind == "later call"}
        if acted - {workflow}:
            said = "If that has compensated, but its own cleanup is still due, cancel it"
            yield Action("cancel", workflow, said, cancel)
            said = "If its own cleanup would compensate a second time, delete it, which runs none"
            yield Action("delete", workflow, said, command_line("delete", workflow))
        elif acted:
            yield Action("cancel", workflow, "If that has compensated, cancel it", cancel)
        elif recovery.futility:
            yield Action("cancel", workflow, "To cancel it", cancel)
        return
    said = "To give it up, and raise Cancelled there"
    if hold_up.cause == "raised":
        yield Action("cancel", workflow, "To end it without `except Cancelled`", cancel)
        said = "To raise Cancelled there, unless it has compensated already"
    for step in hold_up.steps:
        command = command_line("cancel", workflow, options=["--give-up", step])
        yield Action("give up", workflow, said, command, step)


def _ways_past_undos(member: Member) -> Iterator[Action]:
    """Offers to give up what a saga waits for, unless `_endings` does."""
    if member.listed.state not in ("sleeping", "retrying"):
        return
    offered = member.hold_up.steps if member.hold_up else ()
    for decision in member.decisions:
        if (call := decision.open_call(member.records)) and call not in offered:
            command = command_line("cancel", member.workflow, options=["--give-up", call])
            said = "To give that up, run the other undos, and cancel the workflow"
            yield Action("give up", member.workflow, said, command, call)


async def run_anew(families: Families, futility: Futility, cautions: Sequence[Caution]) -> Action:
    """Returns how to run the call whose failure a retry would only replay."""
    if said := _by_hand(futility):
        return Action("by hand", futility.member.workflow, said)
    action = await _fork_or_start(families, futility)
    needed = _conditions(cautions, is_anew=True)  # a numbered reversal may be no caution
    return replace(action, said=f"{action.said}, but only if {needed}")


def _by_hand(futility: Futility) -> str:
    """Returns what to do if a new run would repeat work, or do cancelled work. Otherwise ""."""
    workflow, call, gone_on = futility.member.workflow, futility.call, futility.gone_on
    if futility.member.is_cancelled:
        when = f" once {gone_on} has finished" if gone_on else ""
        undo = f", or undo the work of {gone_on}" if gone_on else ""
        return (
            f"End {workflow}{when}. That may skip {call!r} and the rest of its cleanup{undo}. "
            "Wait until it and every workflow below it have ended or failed, and only then do by "
            "hand what is due and has not run in any of them"
        )
    if gone_on:
        return (
            f"A new run may repeat or refund the work of {gone_on}. To keep it, do the rest by "
            f"hand, and leave {workflow} failed: even deleting it may make a relative refund"
        )
    return ""


async def _fork_or_start(families: Families, futility: Futility) -> Action:
    member, call = futility.member, futility.call
    workflow = member.workflow
    if await is_numbered(families.store, workflow):  # `start_next` would start a run beside a fork
        said = "Start the next run with start_next, which repeats every step"
        return Action("start", workflow, said)
    if member.precedes_undo(call):
        return Action("start", workflow, "Start a new run, because a fork would keep undone steps")
    child = member.children.get(call)
    if child and workflow not in child and not _DIGEST.search(child):  # a fork would name it too
        said = (
            "A new run repeats every step, even a payment. Start it under a new id, with new ids "
            "for its children, and delete this one"
        )
        return Action("start", workflow, said)
    before = call if child is None else keys.CHILD + call
    queue = ["--queue", member.listed.other_queue] if member.listed.other_queue else []
    command = command_line("fork", workflow, f"{workflow}-2", options=["--before", before, *queue])
    unseen = f", which its parent {member.parent} does not see" if member.parent else ""
    said = f"Run it again from there under a new id{unseen}, and then delete {workflow}"
    return Action("fork", workflow, said, command, before, [Call(workflow, call)])
