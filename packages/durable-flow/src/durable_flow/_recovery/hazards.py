"""Finds the signs that a retry could do harm. A workflow with any of them needs a forced retry.

Nothing shows whether a call after a failure is a refund or is harmless, so each one is a hazard,
and the search goes on after it.
"""

from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Literal
from weakref import WeakKeyDictionary

from durable_core import EffectTorn, NotParsed, OutcomeUnknown
from durable_core.contract import Listed, Torn
from durable_flow._recovery.families import Families, Unreadable
from durable_flow._recovery.futility import final_failure
from durable_flow._recovery.members import Member
from durable_flow._saga.records import bookkeeping_in
from durable_flow._timeline.attempts import Attempts
from durable_flow._timeline.wording import is_named_step
from durable_flow.jobs._records.forms import HANDLER_STEP
from durable_flow.jobs._records.handlers import handlers_in
from durable_flow.runtime._interface.histories import end_key
from durable_flow.runtime._interface.records import is_lost_attempt

type Cause = Literal[
    "lost attempt",
    "unknown outcome",
    "torn step",
    "later call",
    "child runs",
    "child has gone on",
    "child was cancelled",
    "parent runs",
    "parent is overdue",
    "parent is gone",
    "parent was cancelled",
    "parent keeps end",
    "parent is retried first",
    "parent is refused",
    "later release",
    "undecoded",
    "not read",
]

MOST_NAMED = 3  # how many of the calls after a failure a hazard's text names


@dataclass(frozen=True, slots=True)
class Hazard:
    """One reason not to retry blindly.

    Attributes:
        workflow: The workflow that has the hazard: the retried one, or a relative.
        relative: The other workflow that the hazard concerns, if any.
        call: The step that was cut off, or the first call that has followed the failure.
        later: The application's calls that have followed: up to one more than `MOST_NAMED`.
        takes_result: Whether an operator can remove the hazard by supplying the step's result.
        is_only_for_force: Whether a plain retry does no harm, and may get past a fixed bug.
    """

    cause: Cause
    workflow: str
    relative: str = ""
    call: str = ""
    later: tuple[str, ...] = ()
    takes_result: bool = False
    is_only_for_force: bool = False


# Caches `_of_cancelled_children` by parent, since it is the same for each of its failed children.
_OF_CANCELLED_CHILDREN = WeakKeyDictionary[Member, list[Hazard]]()


async def find_hazards(families: Families, one: Listed) -> list[Hazard]:
    """Returns the hazards of a retry of a workflow, from its whole family."""
    found: list[Hazard] = []
    is_failing = one.state in ("failed", "retrying")
    try:
        if is_failing and (member := await families.read(one.workflow, one)):
            async for hazard in _search(families, member):
                found.append(hazard)
    except Unreadable as unreadable:
        if not found and is_lost_attempt(one.reason or ""):
            found.append(Hazard("lost attempt", one.workflow))
        cause: Cause = "undecoded" if unreadable.is_undecoded else "not read"
        found.append(Hazard(cause, one.workflow, unreadable.workflow))
    return found


async def _search(families: Families, top: Member) -> AsyncIterator[Hazard]:
    if top.reader.is_of_later_release:
        yield Hazard("later release", top.workflow)
        return
    if not top.is_failed:  # the workflow is still retrying by itself
        for hazard in _of_cut_off_steps(top, is_futile=False):
            yield hazard
        return
    async for member in families.reached_by_retry(top):
        if member.reader.is_of_later_release:
            yield Hazard("later release", member.workflow)
        elif member.is_failed:
            async for hazard in _of_member(families, member):
                yield hazard
        elif member.has_ended_as_cancelled and (cleanups := await _of_cleanups(families, member)):
            for hazard in cleanups:
                yield hazard
        elif await families.is_overdue(top):
            yield Hazard("parent is overdue", top.workflow, member.workflow)
        elif member.listed.state != "finished" and not member.reader.needs_revive:
            yield Hazard("child runs", member.workflow)  # [RUN-REVIVED-ONCE]
    async for hazard in _of_ancestors(families, top):
        yield hazard


def _of_later_calls(member: Member, calls: Iterable[str]) -> Hazard | None:
    has_saga = member.decisions or member.pivot
    internal = bookkeeping_in(member.records) if has_saga else set[str]()
    first = list(islice(calls, MOST_NAMED + 1 + len(internal)))
    if not first:
        return None
    named = tuple(call for call in first if call not in internal)[: MOST_NAMED + 1]
    return Hazard("later call", member.workflow, call=(named or first)[0], later=named)


# Steps that may have had their effect, and have no result


def _of_cut_off_steps(member: Member, *, is_futile: bool) -> list[Hazard]:
    """Returns the hazards of steps that may have taken effect, but have no result.

    These are the steps that a retry meets. If a retry `is_futile`, they are those that a fork may
    repeat.
    """
    found = list(_lost_attempts(member, is_futile=is_futile))
    if not member.is_failed:
        return found
    for step in member.calls:
        if member.call(step).is_outcome_unknown:
            has_gone_on = any(member.calls_after(member.call(step).start_key, step))
            if not has_gone_on or member.has_failed_with(OutcomeUnknown):
                found.append(
                    Hazard("unknown outcome", member.workflow, call=step, takes_result=True)
                )
    for step, value in member.records.items():
        if isinstance(value, Torn):
            has_gone_on = any(member.calls_after(step, step))
            if not has_gone_on or member.has_failed_with(EffectTorn):
                # A supplied result helps only without a recorded failure, which would outrank it.
                is_open = not member.call(step).has_failed
                found.append(Hazard("torn step", member.workflow, call=step, takes_result=is_open))
    return found


def _lost_attempts(member: Member, *, is_futile: bool) -> Iterator[Hazard]:
    counted = member.reader.counted_steps
    steps = sorted(step for step in counted if not member.call(step).has_result)
    if not steps:
        return
    attempts = Attempts(member.listed, member.written, losses=()).by_call
    for step in steps:
        is_open = not member.call(step).has_failed
        runs_again = is_open or step in member.noted or member.is_rerun(step)
        matters = runs_again or is_futile or step == member.raised
        if matters and any(attempt.end == "lost" for attempt in attempts[step]):
            is_resumable = member.is_failed and runs_again and not is_futile
            takes_result = is_resumable and is_named_step(step)
            yield Hazard("lost attempt", member.workflow, call=step, takes_result=takes_result)


# Hazards of the workflows that a retry runs


async def _of_member(families: Families, member: Member) -> AsyncIterator[Hazard]:
    # After an undone saga, a retry runs nothing, and no step takes a result.
    if await families.has_ended_as_undone(member):
        return
    final = await final_failure(families, member)
    steps = _of_cut_off_steps(member, is_futile=bool(final))
    for step in steps:
        yield step
    if hazard := await _after_failures(families, member, steps, final):
        yield replace(hazard, is_only_for_force=member.has_failed_in_handler)
    if hazard := await _of_kept_children(families, member):
        yield hazard
    async for hazard in _of_cancelled_children(families, member):
        yield hazard
    if final:  # only a fork can help, and that may repeat the cut-off steps of failed children
        async for below in families.failed_below(member):
            for step in _of_cut_off_steps(below, is_futile=True) if below is not member else ():
                yield replace(step, takes_result=False)


async def _after_failures(
    families: Families, member: Member, steps: Sequence[Hazard], final: str
) -> Hazard | None:
    unsettled = [step.call for step in steps]
    starts = {
        step: member.call(step).start_key for step in (*unsettled, *sorted(member.just_supplied))
    }
    failures: dict[str, str | None] = {step: key for step, key in starts.items() if key}
    if final:  # a retry with new code may get past the final failure
        failures[final] = member.first_failure(final)
    if member.has_failed_with(EffectTorn) or member.has_failed_with(NotParsed):
        # This step has recorded no failure, so its unusable result marks where it failed.
        unusable = await families.failed_step(member)
        child = member.children.get(unusable)
        result = end_key(child) if child and not member.call(unusable).has_result else unusable
        failures.setdefault(unusable, result if result in member.records else None)
    later = dict.fromkeys([*member.reactions, *member.kept_after(failures)])
    if handlers_in(member.records):
        later[HANDLER_STEP] = None
    return _of_later_calls(member, (call for call in later if call not in unsettled))


async def _of_kept_children(families: Families, top: Member) -> Hazard | None:
    """Finds a descendant that was retried alone, and whose work a retry of `top` may refund."""

    def children_of(member: Member) -> list[str]:
        return member.kept_children if member is top else member.failed_children

    async for below in families.descend(top, children_of):
        if below.has_gone_on:
            return Hazard("child has gone on", below.workflow, top.workflow)
    return None


async def _of_cancelled_children(families: Families, top: Member) -> AsyncIterator[Hazard]:
    """Yields the hazards of cancelled children, whose cleanup may have made a refund.

    A failure in a `TaskGroup` cancels the other children. Children with the same name and cleanup
    share one hazard, so that a lone refund stands out.
    """
    if top.is_cancelled:
        return
    if top in _OF_CANCELLED_CHILDREN:
        for known in _OF_CANCELLED_CHILDREN[top]:
            yield known
        return
    found: dict[tuple[str, ...], Hazard] = {}
    for child in (*top.dropped_children, *top.kept_children):
        below = await families.read(child)
        if below is None or not below.is_cancelled:
            continue
        name = child.partition("/")[0]
        if hazard := _of_later_calls(below, below.calls_since_cancel):
            yield found.setdefault((name, *below.calls_since_cancel), hazard)
        if below.children or below.listed.state != "finished":
            yield found.setdefault((name,), Hazard("child was cancelled", child))
    _OF_CANCELLED_CHILDREN[top] = list(found.values())


async def _of_cleanups(families: Families, top: Member) -> list[Hazard]:
    """Returns the cleanup calls of a failed and then cancelled child, and of its descendants.

    Each of them may have been a refund.
    """

    def children_of(member: Member) -> list[str]:
        return [*member.failed_children, *member.dropped_children]

    found: list[Hazard] = []
    async for below in families.descend(top, children_of, below_all=True):
        failures = {call: below.first_failure(call) for call in below.calls}
        done = (call for call in below.kept_after(failures) if below.call(call).has_result)
        later = dict.fromkeys([*done, *below.calls_since_cancel])
        if hazard := _of_later_calls(below, later):
            found.append(hazard)
    return found


# Hazards of the ancestors, to which the failure was reported


async def _of_ancestors(families: Families, top: Member) -> AsyncIterator[Hazard]:
    child, seen = top, {top.workflow}
    # a retry of a cancelled workflow runs only its cleanup
    while child.parent and child.parent not in seen and not child.is_cancelled:
        seen.add(child.parent)
        parent = await families.read(child.parent)
        if parent is None or child.workflow not in parent.call_by_child:
            yield Hazard("parent is gone", child.parent, child.workflow)
            return
        call = parent.call_by_child[child.workflow]
        is_rerun = parent.is_rerun(call)
        if parent.is_cancelled and not is_rerun and call not in parent.calls_since_cancel:
            yield Hazard("parent was cancelled", parent.workflow, top.workflow)
        for hazard in _of_parent(parent, child):
            yield hazard
        if parent.listed.state != "finished" and await families.is_overdue(parent):
            yield Hazard("parent is overdue", parent.workflow, child.workflow)
        if parent.is_failed and is_rerun and (kept := await _of_kept_children(families, parent)):
            yield kept
        async for hazard in _of_cancelled_children(families, parent):
            yield hazard
        child = parent


def _of_parent(parent: Member, child: Member) -> Iterator[Hazard]:
    call = parent.call_by_child[child.workflow]
    failure = parent.first_failure(call)
    # The child has not failed, so it has handled the failure of its own descendant.
    if failure is None and not child.is_failed:
        end = end_key(child.workflow)
        later = parent.calls_after(end, call) if end in parent.records else ()
        if reaction := _of_later_calls(parent, later):
            yield reaction
        return
    has_finished = parent.listed.state == "finished"
    if parent.is_rerun(call) and not parent.call(call).has_result and not has_finished:
        if not parent.is_failed:
            yield Hazard("parent runs", parent.workflow, child.workflow)
        elif reaction := _of_later_calls(parent, parent.reactions):
            yield reaction
        return
    if reaction := _of_later_calls(parent, parent.calls_after(failure, call)):
        yield reaction
        if has_finished:
            return
    cause: Cause = "parent keeps end"
    if parent.is_failed and parent.reruns and not reaction:
        cause = "parent is refused" if parent.reactions else "parent is retried first"
    yield Hazard(cause, parent.workflow, child.workflow)
