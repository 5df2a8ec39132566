"""Special case: the point of no return raises its refusal inside an exception group.

    async with asyncio.TaskGroup() as legs:
        legs.create_task(book(outward))  # succeeds
        legs.create_task(book(back))  # is refused

The saga would refund a trip whose first leg is booked.
Test: `test_only_an_exception_of_its_own_task_refuses_a_pivot`.

[RUN-SAGA-GROUP] An exception group refuses a point of no return only if it has one exception, which
    the step's own task has raised inside an `async with`. Any other group of refusals is retried,
    and a warning says why.

Reason for RUN-SAGA-GROUP: Nothing undoes that step, and the group's other tasks may have taken
effect.
"""

from itertools import takewhile
from traceback import walk_tb

from durable_core.engines.failures import leaves
from durable_flow.runtime.events import log


def is_only_wrapped(group: BaseException) -> bool:
    """Returns whether an `async with` has only wrapped one exception of the step's own task.

    This compares tracebacks, because an `AsyncExitStack` removes `__context__`.
    """
    member, *others = leaves(group)
    of_member = {frame for frame, _ in walk_tb(member.__traceback__)}
    from_inside = [frame for frame, _ in walk_tb(group.__traceback__)][::-1]
    if others or of_member.isdisjoint(from_inside):
        return False
    # A loop that collects errors also shares a frame with them. But it raises the group itself, and
    # not from an `__aexit__`.
    only_of_group = takewhile(lambda frame: frame not in of_member, from_inside)
    return any(frame.f_code.co_name == "__aexit__" for frame in only_of_group)


def warn_of_group(workflow: str, key: str) -> None:
    """Logs why a group of refusals does not undo the saga."""
    log.warning(
        "%s: %r is refused inside an exception group, and is retried instead of undoing its saga, "
        "because other work in that step may have taken effect. If none has, catch the group in "
        "the step, and raise one refusal",
        workflow,
        key,
        extra={"durable_workflow": workflow},
    )
