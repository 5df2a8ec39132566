"""What a cancellation or a deletion does to a workflow, to its children, and to a request."""

from durable_flow._recovery.families import Families
from durable_flow._recovery.members import Member
from durable_flow._timeline.waits import running_steps
from durable_flow.entities._records.forms import WHOLE_REQUEST, has_failed_before_work
from durable_flow.entities._records.roles import ENDING, can_give_up
from durable_flow.runtime._interface.histories import end_key
from durable_flow.runtime.history.reasons import JOB_STEP


async def gets_cancelled(families: Families, member: Member) -> bool:
    """Returns whether a failed workflow has a call left at which `Cancelled` is raised."""
    step = member.raised or await families.failed_step(member)
    if step == JOB_STEP:  # a job has no cleanup
        return True
    if not step or member.call(step).is_outcome_unknown:
        return False
    if member.child_end(step) in ("Cancelled", "Deleted"):
        return False
    return not member.is_followed(step)


async def unfinished_children(families: Families, member: Member) -> list[str]:
    """Returns the children that have not ended, or have failed."""
    found: list[str] = []
    for call, child in member.children.items():
        if end_key(child) not in member.records:
            found.append(child)
        elif member.call(call).has_failed_child:
            below = await families.read(child)
            if below is not None and below.listed.state != "finished":
                found.append(child)
    return found


async def left_failed(families: Families, member: Member) -> set[str]:
    """Returns the failed children that the deletion of their parent does not cancel."""
    found: set[str] = set()
    for child in () if member.is_cancelled else member.failed_children:
        is_revived = member.call(member.call_by_child[child]).retry_due
        if not is_revived and (below := await families.read(child)) and below.is_failed:
            found.add(child)
    return found


# Requests of entities [RUN-ENTITY-CANCEL]


async def step_to_give_up(families: Families, request: Member) -> str:
    """Returns the `give_up` with which `cancel` skips an entity's request, or "" for none."""
    if has_failed_before_work(request.records):
        return ""
    steps = [step.name for step in running_steps(request.listed)]
    if request.listed.state in ("failed", "retrying"):
        steps = [await families.failed_step(request)]
    open_steps = (step for step in steps if step and can_give_up(request.records, step))
    return next(open_steps, WHOLE_REQUEST)


def is_skipped_by_cancel(request: Member, give_up: str) -> bool:
    """Returns whether `cancel` with this `give_up`, which may be "", skips an entity's request."""
    if ENDING in request.records:
        return False
    if request.is_cancelled or has_failed_before_work(request.records):
        return True
    return bool(give_up) and can_give_up(request.records, give_up)
