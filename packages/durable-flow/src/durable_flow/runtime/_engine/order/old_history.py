"""Special case: a history that has results, but no recorded order. [RUN-ORDER-OLD]

    async def branch(name):
        await run.step(f"{name} 1", work)
        await run.step(f"{name} 2", work)

    await asyncio.gather(branch("a"), branch("b"))  # replayed inline: a 1, a 2, b 1, b 2

Some stored histories have no order. They were written by passes in which recorded calls returned
*inline*: immediately, without waiting for the other branches. A replay has to take the same path,
so these calls return inline, and the order notes that they did. Signals that arrived before a
workflow's first race began return inline too.
Test: `test_a_history_without_an_order_replays_as_it_did_and_stays_so`.
"""

import asyncio
from asyncio.tasks import sleep
from contextlib import suppress
from weakref import ref

from durable_core.engines.failures import log
from durable_flow.runtime._engine.order.parking import Parking
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import LIVE, Ticket
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.history._order import Entry, Event

# Rounds of the event loop. A cancelled step that takes longer to end is waiting for something.
_MOST_INLINE_ROUNDS = 8


class OldHistory:
    """Lets recorded calls return *inline*, without being parked, if the history has no order.

    Attributes:
        caller: The branch that has just had a replayed inline return, until the pass is quiet.
        running_alone: The added step for which the other branches pause.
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
        self._began_without_order = not order.exists
        self._has_inline_return = False
        self.caller: ref[Task] | None = None
        self.running_alone: Ticket | None = None

    @property
    def _applies(self) -> bool:
        return self._began_without_order and not self._parking.is_in_use

    def returns_inline(self, key: str) -> bool:
        """Returns whether a call that has a result returns without waiting."""
        event, head = Event("returned", key), self._log.head
        if head is not None and (head.event, head.is_inline) == (event, True):
            self.caller = ref(self._calls.current_task()) if head.has_all_noted else None
            self._log.advance()
            return True
        if not self._applies:
            return False
        needs_position = self._parking.open or key in self._log.known
        if needs_position or not self._calls.lane.is_quiet:
            self._parking.overlap_all()
            self._log.insert(Entry(event, is_inline=True, has_all_noted=True))
            self._log.require_open_calls()
            self._has_inline_return = True
        return True

    def forget_caller(self) -> None:
        """Clears `caller`, because its branch has run as far as it can after the inline return."""
        self.caller = None

    # Cancelled calls: a replay has to end each after as many event loop rounds as the first time

    def count_rounds_of(self, ticket: Ticket) -> None:
        """Starts counting the event loop rounds that a cancelled call takes to end.

            loser = asyncio.create_task(run.step("upload", upload))  # has a long cleanup
            ...
            await run.awaiting("stop", bool)  # returns inline
            loser.cancel()

        The count stops after `_MOST_INLINE_ROUNDS`, and such a loser is parked. Otherwise this pass
        would spin during the whole cleanup, and each replay for as many rounds.
        Test: `test_a_loser_with_a_long_cleanup_does_not_end_inline`.
        """
        if self._applies and not ticket.is_interrupted:
            asyncio.get_running_loop().call_soon(self._count_rounds, ticket)

    def _count_rounds(self, ticket: Ticket) -> None:
        ticket.rounds += 1
        if ticket in self._parking.open and ticket.rounds <= _MOST_INLINE_ROUNDS:
            asyncio.get_running_loop().call_soon(self._count_rounds, ticket)

    async def repeat_cancellation(self, event: Event) -> bool:
        """Ends a cancelled call without parking it, if an earlier pass did. Returns whether so.

        In the example of `cancels_inline`, the second race may be in another branch. That branch
        does not wait for the loser, so the loser has to end after as many rounds as before.
        Test: `test_a_loser_that_ended_inline_does_so_again_before_the_race_of_another_branch`.
        """
        entry = self._log.find(event)
        for _ in range(0 if entry is None else entry.turns):
            with suppress(asyncio.CancelledError):
                await sleep(0)
        return self._log.repeat_inline_cancellation(event)

    def cancels_inline(self, ticket: Ticket, event: Event) -> bool:
        """Ends a cancelled call without parking it, after an inline return. Returns whether so.

            await race(run.awaiting("loser", int), run.awaiting("a", int))  # cancels the loser
            await race(run.awaiting("b", int), run.awaiting("c", int))  # both are done, inline

        Once a call has been parked, none returns inline any more. So the loser must not be parked.
        Test: `test_a_loser_that_ends_inline_lets_the_next_race_return_inline`.
        """
        follows_inline_return = self._applies and self._has_inline_return
        if not follows_inline_return or ticket.rounds > _MOST_INLINE_ROUNDS:
            return False
        self._log.insert(Entry(event, is_inline=True, turns=ticket.rounds))
        return True

    # A deploy has added a step between inline returns [RUN-ORDER-CHANGED]

    def pause_for_added(self, ticket: Ticket) -> None:
        """Pauses the other branches while an added step runs between two inline returns.

            async def first():
                await run.step("log", log)  # added
                await run.awaiting("a", str)  # returned inline, as "b" did

            done, _ = await asyncio.wait([first_task, b_task], return_when=FIRST_COMPLETED)

        Both tasks were done, because one inline return follows another without a wait. So the step
        must seem to take no time. This applies if an inline return is next, or the step's own
        branch has just had one. In another branch the step may have lost a race, and must not
        begin.
        Test: `test_an_added_step_keeps_a_race_of_two_answers_that_came_early`.
        """
        lane = self._calls.lane
        if not ticket.overlaps and lane.is_quiet:
            # No other branch can overtake the step, so it needs no pause and no position.
            # [RUN-ORDER-ALONE]
            # Test: `test_a_call_that_ran_alone_before_such_a_race_gets_no_position`.
            return
        head = self._log.head
        is_next = head is not None and head.has_all_noted
        caller = None if self.caller is None else self.caller()
        is_past = caller is ticket.task and ticket.rank is LIVE
        is_among_inline_returns = is_next or is_past
        if is_among_inline_returns and not lane.is_paused:
            self.running_alone = ticket
            lane.pause(self._records.claim.alive.total_seconds())

    def resume(self, ticket: Ticket) -> bool:
        """Resumes the branches paused for an added step. Returns False if the pause had run out."""
        self.running_alone = None
        if self._calls.lane.is_paused:
            self._calls.lane.resume()
            return True
        if not self._calls.state.is_over:
            log.warning(
                "%s: its replay has continued beside the new step %r, which took longer than a "
                "lease duration, and may diverge. Put the step behind `run.patched`",
                self._records.workflow,
                ticket.key,
            )
        return False

    def insert_added_return(self, key: str) -> None:
        """Gives the step that ran alone a position among the inline returns."""
        if self._records.result_of(key) is not None:
            self._log.insert(Entry(Event("returned", key), is_inline=True, has_all_noted=True))
