"""Holds a workflow that cancels a child's task, and starts new work while the child runs.

    hotel = asyncio.create_task(run.child("hotel", "hotel/1", returns=str))
    await run.sleep("patience", HOUR)
    hotel.cancel()
    await run.step("hostel", book_hostel)  # the hotel may confirm too

Such a child is *abandoned*. The engine cannot tell whether the new work replaces the child or only
accompanies it, so the child's call has to say that with `cancellable=`.
Tests: `test_abandoned_children.py`.

[RUN-CHILD-ABANDONED] If a workflow cancels the task of a child whose call has no `cancellable=`, no
    new step or child begins, and the workflow is held with `ChildAbandoned`. The child goes on.
    That ends when the workflow waits for the child again, a saga has stopped the child, or the
    function returns. A workflow whose history is past such a step goes on.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from durable_core import keys
from durable_core.errors import ChildAbandoned
from durable_flow.runtime._engine.held.waiting import HeldCalls
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.order.tickets import Ticket
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls


@dataclass(frozen=True, slots=True)
class _Child:
    """The call of a child without `cancellable=`."""

    workflow: str
    ticket: Ticket


class AbandonedChildren:
    """Tracks the children that keep running, or may, after the workflow cancels their tasks.

    A task learns of its `cancel()` only after the task that cancelled it has made its next call. So
    this class compares times by `Lane.causes`, a count of events that is the same for both.

    Attributes:
        calls: The calls without `cancellable=` that have not returned, by the ids of the children.
    """

    def __init__(self, calls: Calls, records: Records, order: Order, held: HeldCalls) -> None:
        self._state = calls.state
        self._lane = calls.lane
        self._records = records
        self._order = order
        self._held = held
        self.calls: dict[str, _Child] = {}
        # The value of `Lane.causes` at each new step or child that was called beside those
        # children.
        self._called_in: dict[str, int] = {}
        self._has_children = False
        # The value of `Lane.causes` at the last such call that a stored history shows as begun.
        # Children that were abandoned before then hold nothing back.
        self._let_through_in = -1

    def watch(self, child: str, ticket: Ticket) -> None:
        """Notes the call of a child that has no `cancellable=`."""
        self.calls[child] = _Child(child, ticket)

    def forget(self, child: str) -> None:
        """Notes that a child's call has returned, or that the workflow waits for it again."""
        known = self.calls.pop(child, None)
        if known is not None and known.ticket.is_interrupted:
            self._held.wake()

    def mark_stopped(self, names: Iterable[str]) -> None:
        """Marks the calls whose children a saga has stopped."""
        for key in names:
            self.forget(str(self._records.get(keys.CHILD + key)))

    def mark_function_failed(self) -> None:
        """Forgets all children, because the workflow function has failed.

        The engine then cancels the branches so that they clean up, which does not count as
        abandoning a child.
        Test: `test_twin_a_child_beside_the_failure_keeps_running`.
        """
        self.calls.clear()

    def add_effect(self, key: str, function: object) -> None:
        """Adds a step or a child whose name the workflow uses for the first time."""
        self._called_in[key] = self._lane.causes
        if self._held.was_let_through(key, function):
            self._let_through_in = self._lane.causes

    async def admit(self, call: Call) -> None:
        """Returns once a step or a child would not begin beside an abandoned child.

        A call from before the child's task was cancelled was meant to run beside the child, and
        keeps its retries. The end of the workflow cancels its children, so a cleanup after the
        return begins.
        Tests: `test_twin_a_step_of_another_branch_keeps_its_retries`,
        `test_twin_a_loser_cleans_up_after_the_return`.
        """
        if (called_in := self._called_in.get(call.key)) is None:
            return
        self._has_children = self._has_children or self._records.may_have_children
        if self._has_children and not self._lane.is_quiet:
            await self._order.settle()  # let a pending `task.cancel()` reach the child's call
            self._state.raise_if_over()
        while not self._state.has_returned and (child := self._abandoned_by(called_in)):
            error = ChildAbandoned(self._records.workflow, child.ticket.key, call.key)
            await self._held.hold(call, error)

    def _abandoned_by(self, cause: int) -> _Child | None:
        """Returns a child that was abandoned no later than the event number `cause`, if any.

        A child does not count if the history has already continued without it.
        """
        # Without this shortcut, each child of a wide fan-out would search through all the others.
        if not self._order.has_interrupted_call:
            return None
        for child in self.calls.values():
            cancelled_in = child.ticket.interrupted_in
            is_in_range = cancelled_in is not None and self._let_through_in < cancelled_in <= cause
            if is_in_range and self._may_exist(child):
                return child
        return None

    def _may_exist(self, child: _Child) -> bool:
        records = self._records
        return keys.CHILD + child.ticket.key in records or keys.STARTING + child.workflow in records
