"""Makes a `TaskGroup` cancel its tasks in the same order on every pass.

    async def ask(carrier):
        try:
            async with line:  # a semaphore, so most tasks are not in a call of the run
                await run.step(carrier, quote, carrier)
        except asyncio.CancelledError:
            dropped.append(carrier)  # the workflow goes on with this list
            raise

A group keeps its tasks in a set, whose order follows their addresses in memory.

[RUN-GROUP-ORDER] A `TaskGroup` of the workflow function cancels its tasks in the order in which
    they were added, whether for its `cancel`, for a failure or for a cancellation from outside.
    That includes a subclass, and a group of anyio unless the loop starts its tasks eagerly.

Tests: `test_task_group_order.py`.
"""

from collections.abc import Iterable
from typing import cast

from durable_flow.runtime._introspection.groups import sets_of_calling_group


class _OrderedSet(dict[object, None]):
    """A set that keeps insertion order, with only the methods that a task group uses."""

    def add(self, member: object) -> None:
        self[member] = None

    def discard(self, member: object) -> None:
        self.pop(member, None)

    def remove(self, member: object) -> None:
        del self[member]


def order_calling_group() -> None:
    """If a task group is creating a task, replaces the group's sets with ordered ones."""
    for owner, name in sets_of_calling_group():
        members = cast("Iterable[object]", getattr(owner, name))  # the attribute holds a set
        setattr(owner, name, _OrderedSet.fromkeys(members))
