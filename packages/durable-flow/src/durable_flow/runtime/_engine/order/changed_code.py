"""Special case: a deploy has added calls that the recorded order does not know. [RUN-ORDER-CHANGED]

    await run.step("audit", audit)  # added
    await asyncio.gather(run.step("a", a), run.step("b", b))  # the order says: b, a

A call without a result is deferred until the order has been replayed, but here the replay cannot go
on without the call. So an *added* call runs as soon as the next recorded event may depend on the
call, and is inserted into the order where the call ends. `stall` skips the calls that a deploy has
removed. Test: `test_an_added_step_does_not_change_the_order`.

An added step keeps the winner of a race. An added sleep, wait or child does not. Add no further
special case here: users put a change to a race behind `run.patched`.
"""

from durable_core import keys
from durable_core.contract import Wait
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import LIVE, Parked, Source, Ticket, first_parked
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime.history._order import Event


class AddedCalls:
    """The open calls of a replay that have no position in the recorded order.

    Attributes:
        open: The added calls that may be inserted into the order now.
        early: The added calls that an earlier pass saw open, by the number of the record whose
            events the calls have to follow.
        deferred: The calls in `open` that may not begin yet.
        has_ended_one: Whether a cancelled added call has ended since the order last released a call
            at the recorded position.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        order: OrderLog,
        parking: Parking,
    ) -> None:
        self._calls = calls
        self._records = records
        self._log = order
        self._parking = parking
        self.open: set[Ticket] = set()
        self.early: dict[int, list[Ticket]] = {}
        self.deferred: list[Ticket] = []
        self.has_ended_one: bool = False

    def add(self, ticket: Ticket) -> bool:
        """Notes a call without a position, and returns whether the call may be inserted now.

        The call is *early* if an earlier pass saw the call open, and inserted other events
        meanwhile:

            rival = asyncio.create_task(run.awaiting("rival", str))  # added, and was answered later
            timed = asyncio.create_task(after_a_timer(run))  # added, and has won
            await asyncio.wait([rival, timed], return_when=FIRST_COMPLETED)
            await asyncio.gather(run.step("a", a), run.step("b", b))  # recorded before the deploy

        An early call is deferred until those events have been replayed, even with a result.
        Tests: `test_a_call_that_has_lost_to_a_timer_during_a_replay_stays_the_loser`,
        `test_an_added_step_with_a_result_but_no_position_precedes_the_calls_behind_it`.
        """
        key = ticket.key
        marker = self._log.added.get(key)
        # If the order names the call, its end has to be recorded there too.
        if key in self._log.known:
            ticket.overlaps = True
            # If only its beginning was just inserted, the next record must list it as open.
            if marker is None:
                self._log.name_in_next_record(key)
        if marker is not None and not self._log.is_past(marker):
            ticket.is_early = True
            self.early.setdefault(marker, []).append(ticket)
            return False
        ticket.is_known = False
        self.open.add(ticket)
        return True

    def defer(self, ticket: Ticket) -> None:
        """Keeps an added call from beginning until `advance` needs it."""
        self.deferred.append(ticket)

    def close(self, ticket: Ticket) -> None:
        """Removes an added call that has ended."""
        self.open.remove(ticket)

    def forget_ended(self) -> None:
        """Resets `has_ended_one`, because the replay has reached the next recorded call."""
        self.has_ended_one = False

    def forget_deferred(self) -> None:
        """Drops the calls that may not begin yet, because the pass is over."""
        self.deferred.clear()
        self.early.clear()

    def admit_early(self, markers: list[int]) -> bool:
        """Stops holding back the `early` calls under `markers`. Returns whether there were any."""
        deferred = self._parking.deferred
        tickets = [one for marker in markers for one in self.early.pop(marker) if one in deferred]
        for ticket in tickets:
            ticket.is_early = ticket.is_known = False
        self.open.update(tickets)
        self.deferred += tickets
        self._parking.begin([ticket for ticket in tickets if ticket.rank is not LIVE])
        return bool(tickets)

    def precedes(self, parked: Parked) -> bool:
        """Returns whether a call that the order lacks was stored before `parked`, so goes first.

            async def fetch(key):
                async with slots:  # other workflows had all slots but one, until "a" had returned
                    await run.step(key, download)

            await asyncio.gather(fetch("a"), fetch("b"), fetch("c"))  # the order says: c, b

        The step "a" ran alone, and so got no position. On replay all three are open together.
        Test: `test_a_result_without_a_position_returns_before_those_that_were_stored_later`.
        """
        first_added = first_parked(self._parking.added)
        if first_added is None or parked.rank.source is not Source.LOADED:
            return False
        return first_added.rank < parked.rank

    def advance(self, head: Event) -> bool:
        """Lets an added call begin or end, because the next recorded event may depend on it.

        Returns whether the replay has made progress.
        """
        deferred, self.deferred = self.deferred, []
        if self._parking.begin(deferred) or self._parking.release_first(self._parking.added):
            return True
        return self._is_unreached(head) and self._replace_unreached(head)

    # An added step in the loser of a race

    def _is_unreached(self, event: Event) -> bool:
        """Returns whether an event is the cancellation of a call that is not open."""
        return event.kind == "cancelled" and event.key not in self._parking.by_key

    def _replace_unreached(self, head: Event) -> bool:
        """Lets a cancelled added step take the position of the call that it displaced.

        Returns whether the replay has made progress.

            async def slow():
                await run.step("log", log)  # added
                await run.awaiting("quote", int)  # the order says: cancelled here

        On replay the branch is cancelled in "log", and never reaches "quote". So the end of "log"
        takes the position of "quote". Waiting until the workflow is idle would not do: a timer
        without a position may fire first.
        Test: `test_a_sleep_that_had_not_ended_does_not_end_meanwhile`.
        """
        if self.open and not self._is_replaced(head):
            is_parked = self._parking.is_cancellation_next()
            if not is_parked or not all(ticket.is_interrupted for ticket in self.open):
                return False
            self.has_ended_one = True
            return self._parking.release_first(self._parking.unexpected)
        if self.has_ended_one:
            self._log.add_skipped(head.key)
            self._log.skip(head)
        return self.has_ended_one

    def _is_replaced(self, head: Event) -> bool:
        """Returns whether each open added step can take the position of a later cancellation.

        If so, `head` is skipped. This happens when two branches like the one in
        `_replace_unreached` have lost a race, and another call has returned between their ends: the
        second added step has to wait for its own position. With more unreached calls than added
        steps, nothing tells whether a branch had ended with the first or the last.
        Test: `test_two_losers_end_each_in_its_own_place`.
        """
        if not self.has_ended_one or not all(one.is_interrupted for one in self.open):
            return False
        later = set(self._log.cancelled_with(head)) - {head}
        return sum(map(self._is_unreached, later)) == len(self.open)

    # An added call that waits

    def has_waiting_step(self) -> bool:
        """Returns whether an added step waits for a retry, or for a limit.

            async def expire():
                await run.step("notify", notify, retry=HOURLY)  # added, and fails once
                await run.sleep("expired", HOUR)  # has won a race

        The pass suspends then. Otherwise the pass would take "expired" for removed, and the rival
        would win. Test: `test_an_added_step_that_retries_keeps_the_winner`.
        """
        waits = self.waits()
        return any(
            one.kind == "time" and keys.SLEEP + one.key not in self._records for one in waits
        )

    def waits(self) -> list[Wait]:
        """Returns what the added calls wait for."""
        is_amid_replay = bool(self.open) and self._log.is_replaying
        if not is_amid_replay or keys.CANCEL in self._records:
            return []
        by_key = self._parking.by_key
        waits = self._calls.all_waits().values()
        return [one for one in waits if by_key.get(self._calls.ordered_as(one.key)) in self.open]
