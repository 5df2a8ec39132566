"""Special case: a step has failed in a background task, and the other branches have gone on.

    async def ask(carrier):
        await run.step(f"quote {carrier}", quote, carrier)  # "north" raises once
        quoted.append(carrier)
        if len(quoted) == 1:
            await run.step(f"book {carrier}", book, carrier)

    asking = [asyncio.create_task(ask(carrier)) for carrier in ("north", "south")]
    await run.step("pack", pack)

The order reads: quote north, quote south, book south. If the retry succeeded at the position of the
failure, "north" would be the first too, and book. So the recorded calls *overtake* the step.
Test: `test_a_retried_step_returns_behind_the_calls_that_have_followed_its_failure`.

    if asking.done():  # was true, because the task had failed
        await run.step("report", report)

Here a recorded call needs the end of the task, so the step has to keep its position. That shows
only once the replay is stuck. The pass has begun nothing by then, and the next one starts over.
Test: `test_twin_a_step_keeps_its_position_if_a_recorded_call_has_needed_its_end`.

[RUN-ORDER-RETRIED] A step that has failed without a record runs again only after the calls that
    were recorded since have returned, and gets a new position. If the replay cannot reach all
    those calls without the step, its retries keep the position of its failure, under the rule
    RUN-ORDER-KEPT. So they do once a call is chosen to raise `Cancelled`.
"""

from collections.abc import Callable, Collection

from durable_core.errors import DurableError
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import Ticket
from durable_flow.runtime.history._order import Event


class PositionNeeded(DurableError):
    """Ends a pass whose replay may need a retried step at its old position. A new pass follows."""


class Overtaking:
    """Lets the replay of one pass go past the positions of steps that have no record.

    Attributes:
        overtaken: The steps that the replay has gone past, and that have yet to begin.
        unreached: If recorded calls are the only reason for `PositionNeeded`, those calls.
    """

    def __init__(self, order: OrderLog, parking: Parking) -> None:
        self._log = order
        self._parking = parking
        self._failed: set[str] = set()
        self._find_unreached: Callable[[], Collection[str]] = tuple
        self.overtaken: list[Ticket] = []
        self.unreached: Collection[str] = ()

    def add_failed(self, key: str, find_unreached: Callable[[], Collection[str]]) -> None:
        """Adds a step that failed without a record, but has a position in the order.

        `find_unreached` returns the recorded calls that the replay has not made yet.
        """
        self._failed.add(key)
        self._find_unreached = find_unreached

    def pass_failures(self) -> bool:
        """Moves past the failed steps that are next in the order. Returns whether it did."""
        if not self._failed:
            return False
        tickets: list[Ticket] = []
        following = None
        for event in self._log.upcoming():
            if (ticket := self._retry_at(event)) is None:
                following = event
                break
            tickets.append(ticket)
        if not tickets:
            return False
        if not (self.overtaken or self._may_be_independent(following) or self._find_unreached()):
            return False
        for ticket in tickets:
            self._log.advance()
            self._failed.discard(ticket.key)
        self.overtaken += tickets
        return True

    def _retry_at(self, event: Event) -> Ticket | None:
        """Returns the step that failed at `event`, if that step now waits to run again."""
        ticket = self._parking.by_key.get(event.key)
        is_failure = event.kind == "returned" and event.key in self._failed
        return ticket if is_failure and ticket in self._parking.deferred else None

    def _may_be_independent(self, event: Event | None) -> bool:
        """Returns whether an event that follows some failures can happen without those steps."""
        if event is None:
            return False
        is_of_open_call = event.kind == "returned" and event.key in self._parking.by_key
        return is_of_open_call or event.kind == "fired"

    def advance(self) -> bool:
        """Continues a replay whose next event is not ready, and returns whether it has moved.

        Raises:
            PositionNeeded: The replay cannot get to all recorded calls.
        """
        parking = self._parking
        if (head := self._log.head) is not None:
            ticket = parking.by_key.get(head.event.key)
            if ticket is None or (head.event.kind != "returned" and not ticket.is_interrupted):
                raise self._position_needed()
            return parking.begin([ticket])
        # These calls have no position, because they ran alone in an earlier pass.
        if parking.release_first(parking.unexpected, parking.added):
            return True
        if any(ticket.is_interrupted for ticket in self.overtaken):
            raise self._position_needed()
        self.unreached = self._find_unreached()
        if self.unreached:
            raise self._position_needed()
        self.give_up_positions()
        return True

    def give_up_positions(self) -> None:
        """Takes the overtaken steps out of the order, so that each gets a new position."""
        for ticket in reversed(self.overtaken):
            self._log.retract(Event("returned", ticket.key))
        self.overtaken.clear()

    def _position_needed(self) -> PositionNeeded:
        return PositionNeeded(
            f"the replay needs the step {self.overtaken[0].key!r} where it has failed"
        )
