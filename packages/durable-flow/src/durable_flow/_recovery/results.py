"""Decides for which calls an operator may supply a result.

These are steps that were cut off, a `Saga.finish`, and children that have ended.
"""

from typing import Literal

from durable_core.contract import Torn
from durable_flow._recovery.families import Families
from durable_flow._recovery.hazards import find_hazards
from durable_flow._recovery.members import Member
from durable_flow.runtime._interface.histories import is_group

type NoResult = Literal[
    "has result",
    "group",
    "child ended",
    "child not failed",
    "child unseen",
    "child followed",
    "child finished",
    "child cancelling",
    "child can run",
    "pivot of child",
    "pivot not failed",
    "retried",
    "followed",
    "not cut off",
]


async def why_step_takes_none(
    families: Families, member: Member, step: str, *, is_safe: bool
) -> NoResult | None:
    """Returns why an operator may not supply a step's result, or `None` if they may.

    Without `is_safe`, any step with an unknown outcome in a failed workflow takes a result.
    """
    call = member.call(step)
    if not is_safe and member.is_failed and call.is_outcome_unknown:
        return None
    for hazard in await find_hazards(families, member.listed):
        if hazard.takes_result and (hazard.workflow, hazard.call) == (member.workflow, step):
            return None
    if call.has_result and not isinstance(member.records[step], Torn):
        return "has result"
    if step == member.unanswered_pivot and not member.reader.is_of_later_release:
        return why_pivot_takes_none(member)
    awaited = () if member.is_failed else [wait.key for wait in member.listed.waiting]
    if call.retry_due and step in awaited:
        return "retried"
    return "followed" if member.is_followed(step) else "not cut off"


def why_pivot_takes_none(member: Member) -> NoResult | None:
    """Returns why an operator may not supply the result of a pending `Saga.finish`, or `None`."""
    if member.parent:  # a result of the wrong type would undo the parent's own saga
        return "pivot of child"
    return None if member.is_pivot_in_trouble else "pivot not failed"


async def why_child_takes_none(families: Families, parent: Member, call: str) -> NoResult | None:
    """Returns why an operator may not supply the result of a child's call, or `None`."""
    child = parent.children[call]
    if parent.call(call).has_result:
        return "has result"
    if is_group(child):
        return "group"
    if parent.child_end(call) in ("Cancelled", "Deleted"):
        return "child ended"
    if not parent.is_failed or child not in parent.failed_children:
        return "child not failed"
    if child not in await replaceable_children(families, parent):
        is_unseen = child in parent.kept_children and not parent.is_followed(call)
        return "child unseen" if is_unseen else "child followed"
    below = await families.read(child)
    if below is None or below.has_ended_as_cancelled:
        return None
    if below.listed.state == "finished":
        return "child finished"
    return "child cancelling" if below.is_cancelled else "child can run"


async def parent_of_call(families: Families, caller: Member, call: str) -> Member | None:
    """Returns the parent of the child that a call has started, or `None` if it started none.

    That is `caller`, or one of the internal group workflows of its `run.children`.
    """

    def groups_of(member: Member) -> list[str]:
        return [child for child in member.failed_children if is_group(child)]

    async for member in families.descend(caller, groups_of):
        if call in member.calls:
            return member if call in member.children else None
    return None


def replaceable_in(parent: Member) -> list[str]:
    """Returns the failed children that a retry reaches, unless a call may have compensated."""
    return parent.rerun_children if parent.is_failed and not parent.reactions else []


async def replaceable_children(families: Families, caller: Member) -> dict[str, Member]:
    """Returns the failed children for which a retry would use a result that an operator supplies.

    Each comes with its parent: the caller, or an internal group workflow of its `run.children`.
    """

    def groups_of(member: Member) -> list[str]:
        return [child for child in replaceable_in(member) if is_group(child)]

    return {
        child: parent
        async for parent in families.descend(await families.caller_of(caller), groups_of)
        for child in replaceable_in(parent)
        if not is_group(child)
    }
