"""What is easily missed about a cancellation, a deletion or a fork."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Literal, NamedTuple

from durable_console._service.recovery.cautions import find_cautions
from durable_console._service.recovery.families import Families, Progress, Unreadable
from durable_console._service.recovery.members import Member
from durable_console._service.text.formatting import count, grouped
from durable_core import history, keys
from durable_core._flow import command_line, has_failed_child
from durable_core.contract import Listed
from durable_core.history.reasons import JOB_STEP


class _Note(NamedTuple):
    topic: str
    said: str


async def consequences_of(
    families: Families,
    action: Literal["cancel", "delete"],
    workflows: Sequence[Listed],
    on_progress: Progress | None = None,
) -> list[str]:
    """Returns what to say before the question: each topic once, with an example and a count."""
    notes = [
        _Note("schedule", _of_schedule(one.workflow, action))
        for one in workflows
        if one.workflow.startswith(keys.SCHEDULE) and one.state != "finished"
    ]
    begun = [one for one in workflows if one.state != "finished" and one.moved is not None]
    if on_progress is not None:
        on_progress(len(workflows) - len(begun))
    async for one in families.each(begun, on_progress):
        try:
            if member := await families.read(one.workflow, one):
                async for note in _of_member(families, action, member):
                    notes.append(note)
        except Unreadable as unreadable:
            notes.append(_Note("unread", str(unreadable)))
    first = dict(reversed(notes))
    return [
        first[topic] + (f" The same holds for {grouped(number - 1)} more." if number > 1 else "")
        for topic, number in Counter(note.topic for note in notes).items()
    ]


def _of_schedule(workflow: str, action: str) -> str:
    until = "also after a restart" if action == "cancel" else "until it is declared again"
    return f"{workflow} is a schedule, and will start no more runs, {until}."


async def _of_member(families: Families, action: str, member: Member) -> AsyncIterator[_Note]:
    workflow = member.workflow
    is_first_request = action == "delete" or not member.is_cancelled
    if not is_first_request:
        return
    children = await _unfinished_children(families, member)
    if action == "delete" and (left := await _left_failed(families, member)):
        children = [child for child in children if child not in left]
        said = (
            f"The child {min(left)} of {workflow} stays failed, and does not clean up. Its own "
            "children are cancelled."
        )
        yield _Note("left", said)
    if children:
        which = f"{count(len(children), 'child', 'children')} of {workflow}, such as {children[0]},"
        if len(children) == 1:
            which = f"The child {children[0]} of {workflow}"
        yield _Note("children", f"{which} will be cancelled, and may clean up, as with a refund.")
    if cleanup := await _failed_cleanup(families, member):
        said = f"{cleanup}, which may be a refund, and will not run again. Retry it first."
        yield _Note("refund", said)
    if action == "delete" and (owed := _owed_undo(member)):
        yield _Note("undo", f"{workflow} has not completed {owed!r}, which will not run.")
    if action == "delete" or not member.is_failed or member.is_undone:
        return
    if owed := _owed_undo(member):
        said = (
            f"{workflow} still owes {owed!r}, which runs only if its code reaches that saga. If a "
            "deploy has made it fail, restore the code first."
        )
        yield _Note("undo", said)
    elif not cleanup and not await _gets_cancelled(families, member):
        said = (
            f"The cleanup of {workflow} may not run: it may fail again before any call raises "
            "Cancelled, and then ends without further cleanup. Check whether a refund is still "
            "due. If it has failed inside a saga, the undos do run."
        )
        yield _Note("cleanup", said)
    for caution in await find_cautions(families, member.listed):
        if caution.kind == "later call" and caution.workflow != workflow:
            said = (
                f"{caution.workflow} has run {caution.call!r} since the failure, and the family "
                f"may have run more. If the cleanup of {workflow} would compensate a second time, "
                "delete it instead, which runs no cleanup."
            )
            yield _Note("twice", said)
            break
    if said := await _finished_since(families, member):
        yield _Note("finished", said)


async def _finished_since(families: Families, member: Member) -> str:
    """Names a descendant that was retried alone and has succeeded, or returns ""."""
    workflow = member.workflow
    async for below in families.descend(member, lambda one: one.failed_children):
        if below.listed.state != "finished" or below.has_ended_as_cancelled:
            continue
        parents = await families.retrying_parents(below)
        overdue = [parent for parent in parents if await families.is_overdue(parent)]
        if member in parents and not overdue:
            remedy = f"To take its result, retry {workflow} instead."
        else:
            remedy = f"To keep that work, do the rest by hand, and leave {workflow} failed."
        return (
            f"{below.workflow} has finished since it failed {workflow}, whose cleanup may refund "
            f"what it has done. {remedy}"
        )
    return ""


def _owed_undo(member: Member) -> str:
    return next((undo for one in member.decisions for undo in one.owed(member.records)), "")


async def _unfinished_children(families: Families, member: Member) -> list[str]:
    found: list[str] = []
    for call, child in member.children.items():
        if keys.ENDED + child not in member.records:
            found.append(child)
        elif has_failed_child(member.records, call):
            below = await families.read(child)
            if below is not None and below.listed.state != "finished":
                found.append(child)
    return found


async def _left_failed(families: Families, member: Member) -> set[str]:
    """Returns the failed children that the deletion of their parent does not cancel."""
    found: set[str] = set()
    for child in () if member.is_cancelled else member.failed_children:
        is_revived = history.next_attempt_due(member.records, member.call_by_child[child])
        if not is_revived and (below := await families.read(child)) and below.is_failed:
            found.add(child)
    return found


async def _failed_cleanup(families: Families, member: Member) -> str:
    """Names a failed call that may be a cleanup: of the workflow, or the workflow as a whole."""
    if member.hold_up is not None:
        return f"{member.workflow} has not completed its cleanup {member.hold_up.steps[0]!r}"
    if not member.is_failed:
        return ""
    if call := member.failed_reaction:
        return f"{member.workflow} has failed at {call!r}"
    for parent in await families.retrying_parents(member):
        if parent.is_cancelled or parent.failed_reaction:
            return f"{member.workflow} is the failed cleanup of {parent.workflow}"
    return ""


async def _gets_cancelled(families: Families, member: Member) -> bool:
    """Returns whether a failed workflow has a call left at which `Cancelled` is raised."""
    step = member.raised or await families.failed_step(member)
    if step == JOB_STEP:  # a job has no cleanup
        return True
    if not step or history.is_outcome_unknown(member.records, step):
        return False
    if member.child_end(step) in ("Cancelled", "Deleted"):
        return False
    return not any(member.calls_after(member.first_failure(step), step))


def mistaken_reason(reason: str, workflows: Sequence[Listed]) -> str:
    """Returns a note if the reason of a cancellation looks like the filter of other commands."""
    text = reason.casefold()
    quoting = sum(text in (one.reason or "").casefold() for one in workflows)
    if not text or quoting in (0, len(workflows)):
        return ""
    return (
        f"--reason selects nothing here: it is what all {grouped(len(workflows))} receive. To "
        f"cancel only the {grouped(quoting)} with that error, write --error."
    )


async def left_by_fork(families: Families, one: Listed) -> list[str]:
    """Returns what becomes of the original of a fork."""
    if one.state == "finished":
        return []
    delete = command_line("delete", one.workflow)
    notes = [
        f"{one.workflow} is still {one.state}, and can run the same steps. If the fork replaces "
        f"it: {delete}"
    ]
    with suppress(Unreadable):
        if (member := await families.read(one.workflow, one)) and member.parent:
            notes.append(f"Its parent {member.parent} does not see the fork, nor get its result.")
    return notes
