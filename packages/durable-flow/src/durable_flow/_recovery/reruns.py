"""What a retry runs again, what a forced one overrides, and what a fork would repeat."""

from contextlib import suppress
from dataclasses import dataclass

from durable_core.contract import Listed
from durable_flow._recovery.families import Families, Unreadable
from durable_flow._recovery.futility import final_failure
from durable_flow._recovery.hazards import find_hazards
from durable_flow._recovery.members import Member
from durable_flow._timeline.wording import is_named_step
from durable_flow.runtime._interface.histories import is_group, is_item


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a workflow."""

    workflow: str
    name: str

    def __str__(self) -> str:
        return f"{self.name!r} of {self.workflow}" if is_named_step(self.name) else self.workflow


async def calls_to_run(families: Families, top: Member) -> list[Call]:
    """Returns the failed steps that a retry runs again, or none if not all can be read."""
    found: list[Call] = []
    if not top.is_failed or await families.is_overdue(top):
        return found
    try:
        async for member in families.reached_by_retry(top):
            found += await _own_calls(families, member)
    except Unreadable:  # `find_hazards` reports an unreadable workflow
        return []
    return found


async def _own_calls(families: Families, member: Member) -> list[Call]:
    if not member.is_failed or member.is_undone or await families.is_overdue(member):
        return []
    calls = member.reruns
    if not calls and not await final_failure(families, member):
        calls = [await families.failed_step(member)]
    steps = (call for call in calls if call and call not in member.children)
    return [Call(member.workflow, step) for step in steps if _may_run_again(member, step)]


def _may_run_again(member: Member, step: str) -> bool:
    """Returns whether a retry can run a step again.

    Not even a forced one repeats a step with a result, a declared failure or an unknown outcome.
    """
    call = member.call(step)
    return not (call.has_result or call.declared_failure_key or call.is_outcome_unknown)


async def refusals_to_override(families: Families, one: Listed) -> list[str]:
    """Returns the workflows in which a forced retry has to override the worker's refusal.

    A worker refuses to retry a workflow that has made a call after its failure, because that call
    may have been a refund. Only the refusals that the operator was warned of are overridden.
    """
    hazards = await find_hazards(families, one)
    acted = {hazard.workflow for hazard in hazards if hazard.cause == "later call"}
    found: list[str] = []
    with suppress(Unreadable):  # `find_hazards` reports an unreadable workflow
        if acted and (top := await families.read(one.workflow, one)):
            async for member in families.reached_by_retry(top):
                if member.workflow in acted:
                    found.append(member.workflow)
    return found


async def repeated_by_fork(families: Families, top: Member, call: str) -> list[str]:
    """Returns the descendants that have done work, and that a fork would start anew."""
    found = top.children_finished_since(call)
    with suppress(Unreadable):  # `find_hazards` reports an unreadable workflow
        async for below in families.failed_below(top):
            if is_group(below.workflow) and below.calls:
                found += below.children_finished_since(below.calls[0])
            is_sibling = below is not top and below.workflow != top.children.get(call)
            is_of_batch = is_item(below.workflow) or below.parent == top.workflow
            if (
                is_sibling
                and is_of_batch
                and any(below.call(own).has_result for own in below.calls)
            ):
                # This sibling has failed, but only after some of its calls had succeeded.
                found.append(below.workflow)
    return found
