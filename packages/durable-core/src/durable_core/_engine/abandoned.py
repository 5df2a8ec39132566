"""Stops a workflow that would act while a child goes on whose call it has cancelled.

    hotel = asyncio.create_task(run.child("hotel", "hotel/1", returns=str))
    await run.sleep("patience", HOUR)
    hotel.cancel()
    await run.step("hostel", book_hostel)  # the hotel may confirm too

[RUN-CHILD-ABANDONED] If a workflow cancels the task of a child whose call says neither
    `cancellable=True` nor `False`, its next step or child does not begin, and the pass fails as in
    RUN-HISTORY. That does not apply once the workflow has awaited the child again, to a step that
    has a record, to a saga's undos, or to a cancelled workflow.
"""

from durable_core import keys
from durable_core._engine.order.order import Order
from durable_core._engine.records.records import Records
from durable_core._engine.suspension import Call, Calls
from durable_core.errors import ChildAbandoned


class AbandonedChildren:
    """The abandoned children of one pass.

    Attributes:
        calls: The names of their calls, by the ids of the children.
    """

    def __init__(self, calls: Calls, records: Records, order: Order) -> None:
        self._state = calls.state
        self._records = records
        self._order = order
        self.calls: dict[str, str] = {}

    def add(self, key: str, child: str) -> None:
        """Notes that the workflow has cancelled the task of a child's call."""
        if keys.CHILD + key in self._records:
            self.calls[child] = key

    def note_awaited(self, child: str) -> None:
        """Notes that the workflow waits for a child, perhaps again."""
        self.calls.pop(child, None)

    def note_effect(self, key: str) -> None:
        """Forgets the children once the workflow calls a step or a child that has a record."""
        if self._records.result_of(key) or keys.CHILD + key in self._records:
            self.calls.clear()

    async def admit(self, call: Call) -> None:
        """Ends the pass before a step or a child begins beside an abandoned child."""
        if self._state.is_over:
            return
        abandoned = next(iter(self.calls.values()))
        await self._order.admit()  # or a retry would forget the timeout
        self._state.raise_if_over()
        self._order.abort(ChildAbandoned(self._records.workflow, abandoned, call.key))
        self._state.raise_if_over()
