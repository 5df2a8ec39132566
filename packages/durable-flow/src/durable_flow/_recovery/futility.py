"""Finds why a retry would only replay a failure."""

from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from durable_flow._recovery.families import Families, Unreadable
from durable_flow._recovery.members import Member
from durable_flow.entities._records.seen_asks import unanswered_asks

_FINAL_ENDS = "Cancelled", "Deleted"  # the ends of a child that no retry changes


@dataclass(frozen=True, slots=True)
class Futility:
    """Why a retry cannot help.

    Attributes:
        cause: The parent of `member` has ended, its saga is undone, it was cancelled, the child of
            its `call` is gone, or the failure of its `call` is final.
        member: The workflow itself, or a descendant that its retry reaches.
        gone_on: A descendant that was retried without its parent, or "".
    """

    cause: Literal["parent ended", "undone", "cancelled", "child gone", "final"]
    member: Member
    call: str = ""
    gone_on: str = ""

    @property
    def may_run_anew(self) -> bool:
        """Whether new code or a fork may get past the failure."""
        return self.cause == "final"


async def find_futility(families: Families, top: Member) -> Futility | None:
    """Returns why a retry of `top` cannot help, or `None`. Raises: `Unreadable`.

    The cause may be in `top`, or in a descendant that its retry reaches.
    """
    if not top.is_failed or top.cancelled_by_force:
        return None
    parent = await families.read(top.parent) if top.parent and top.needs_parent else None
    if parent is not None and parent.reader.has_left_child(top.records):
        return Futility("parent ended", top)
    async for member in families.reached_by_retry(top):
        if await families.has_ended_as_undone(member):
            return Futility("undone", member)
        if member.has_ended_as_cancelled:
            return Futility("cancelled", member)
        for child in member.rerun_children if member.is_failed else ():
            if await families.read(child) is None:
                return Futility("child gone", member, member.call_by_child[child])
        if call := await final_failure(families, member):
            return Futility("final", member, call, await _find_gone_on(families, member))
    return None


async def find_missing_child(families: Families, top: Member) -> tuple[str, Member | None]:
    """Returns the id of a child that no retry will get a result from, or "".

    If the child has failed, its `Member` comes too. Another failure has ended its parent, so
    nothing shows whether the parent's branch can do without that result.
    """
    async for member in families.reached_by_retry(top):
        if member.is_cancelled or not member.is_failed:
            continue
        for call, child in member.children.items():
            if member.child_end(call) == "Cancelled" and member.has_failed_with(ExceptionGroup):
                return child, None
        for child in member.kept_children:
            is_unseen = member.call_by_child[child] in member.unseen_calls
            below = await families.read(child) if is_unseen else None
            if below is not None and await find_futility(families, below):
                return child, below
    return "", None


async def _find_gone_on(families: Families, top: Member) -> str:
    with suppress(Unreadable):  # `find_hazards` reports an unreadable workflow
        async for below in families.failed_below(top):
            if below.has_gone_on and (not below.is_cancelled or below.listed.state == "finished"):
                return below.workflow
    return ""


async def final_failure(families: Families, member: Member) -> str:
    """Returns the call whose failure a retry of a workflow would replay, or ""."""
    is_cleanup_retried = member.hold_up is not None and member.hold_up.cause == "retried"
    if not member.is_failed or is_cleanup_retried:
        return ""
    # A retry would raise this failure again, whichever other calls it runs.
    if _is_failure_final(member, member.raised):
        return member.raised
    if call := _failed_ask(member):
        return call
    if member.noted or member.has_new_child_result:
        return ""
    if not member.is_cancelled and any(_has_new_round(member, call) for call in member.calls):
        return ""
    final = [call for call in member.calls if _is_failure_final(member, call)]
    failed_step = await families.failed_step(member) if final else ""
    final = [call for call in final if call == failed_step or not _is_settled(member, call)]
    if not final:
        return ""
    if failed_step and failed_step not in final and not member.raised:
        return ""  # the step that failed the workflow has no record, so a retry runs it again
    return failed_step if failed_step in final else final[0]


def _failed_ask(member: Member) -> str:
    """Returns the `run.ask` that has failed a workflow because it got no reply, or ""."""
    if member.raised or member.is_cancelled:
        return ""
    for call, answer in reversed(unanswered_asks(member.records).items()):
        if answer.request in (member.listed.reason or "") or member.has_reason(answer.reason):
            return call
    return ""


def _is_settled(member: Member, call: str) -> bool:
    """Returns whether a saga has dealt with a failure: it was undone, or has gone on to finish."""
    return member.precedes_undo(call) or member.precedes_pivot(call)


def _has_new_round(member: Member, call: str) -> bool:
    """Returns whether the failing pass has prepared a call to run again."""
    recorded = member.call(call)
    if (
        recorded.has_result
        or recorded.declared_failure_key
        or member.child_end(call) in _FINAL_ENDS
    ):
        return False
    return recorded.is_prepared_for_retry


def _is_failure_final(member: Member, call: str) -> bool:
    """Returns whether a call has a failure that every replay raises."""
    recorded = member.call(call)
    if recorded.declared_failure_key:
        return True
    if recorded.has_result or call in member.noted or _has_new_round(member, call):
        return False
    return bool(member.child_end(call)) or recorded.has_failed
