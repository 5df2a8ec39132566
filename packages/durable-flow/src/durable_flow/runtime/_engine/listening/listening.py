"""`Listening`: ends the waits of a pass with the records that others have written meanwhile.

    packing = asyncio.create_task(run.step("pack", pack))  # takes minutes
    await run.awaiting("paid", bool)  # is answered meanwhile

A wait that ends in this way is parked like any other call, so the order records when the wait
returned. Test: `test_what_is_sent_ends_its_wait_beside_a_step`.
"""

import asyncio
import contextvars
import math
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import count
from typing import NamedTuple

from durable_core import keys
from durable_core.contract import Wait
from durable_core.errors import Fenced
from durable_core.simulation import Simulator
from durable_flow.runtime._engine.lane.timers import Timer
from durable_flow.runtime._engine.listening.overtaking import report_overtaking
from durable_flow.runtime._engine.listening.revived import RevivedChild
from durable_flow.runtime._engine.listening.timers import TimerDelay
from durable_flow.runtime._engine.listening.watch import Watch, interval_for, shared_watch
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.suspension import Call, Outside

# The seconds for which one call of `Listening.listen` keeps the pass polling. `Calls` repeats the
# call more often than that.
_HELD_UP = 0.5


class _Awaited(NamedTuple):
    """The arguments of `Listening.wait`."""

    wait: Wait
    record: str
    sender: str
    is_premature: Callable[[], bool]
    is_mistyped: Callable[[], bool]


class Listening:
    """Polls the store for one pass, and wakes the calls whose records have arrived.

    It implements the protocol `Listener`, for `Calls`.

    Attributes:
        may_overtake: Whether a wait was woken since `check_overtaking` last warned.
    """

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._calls = replay.calls
        self._records = replay.records
        # Polls run in this context, so that they do not count as branches of the workflow.
        self._context = contextvars.copy_context()
        self._waits: dict[Call, _Awaited] = {}
        self._revived: dict[Call, RevivedChild] = {}
        # All records that were stored before this time have been loaded.
        self._heard_at = replay.records.claim.holder.at
        self._catching_up: asyncio.Lock | None = None
        # Until this time the pass polls even without an open wait: see `listen`.
        self._held_up_until = -math.inf
        self._watch: Watch | None = None
        self._poll: asyncio.Task[None] | None = None
        self._timer_delay: TimerDelay | None = None
        self._on_cancel: Callable[[], None] | None = None
        self.may_overtake: bool = False

    # Used by the calls

    async def wait(
        self,
        call: Call,
        wait: Wait,
        record: str | None = None,
        sender: str = "",
        is_mistyped: Callable[[], bool] = lambda: False,
        is_premature: Callable[[], bool] = lambda: False,
        *,
        hears_first: bool = False,
    ) -> None:
        """Waits for a deadline, or until others have written a record.

        A signal for the wait counts as `record`. A wait for a message ends with the first message
        after `record`. `sender` is the workflow whose end causes the record, if any.

        `is_mistyped` says whether the call would refuse the loaded signals for their type, and
        `is_premature` whether the loaded `record` must not end the wait yet. With `hears_first`, a
        cancellation that was stored before the deadline is loaded before this method returns.
        """
        if record is not None:
            self._waits[call] = _Awaited(wait, record, sender, is_premature, is_mistyped)
            self.begin()
        try:
            if record is not None and self.is_waiting and self._has_come(call):
                # Another call has loaded the record since this call checked for it.
                return self._wake(call)
            was_due = wait.due is not None and wait.due <= self._records.claim.now()
            await self._calls.wait_for(call, wait)
            if wait.due is not None and not call.is_woken_early:
                await self._expire(call, wait.due, was_due=was_due, hears_first=hears_first)
        finally:
            self._waits.pop(call, None)

    async def wait_for_revived(
        self, call: Call, child: str, result: Callable[[], Awaitable[object]]
    ) -> None:
        """Waits until `result` returns something for a revived child."""
        revived = self._revived[call] = RevivedChild(self, child, result, self._context)
        watch = self._find_watch()
        watch.add(revived, self._interval)
        try:
            await self.wait(call, Wait("child", call.key, None), call.key)
        finally:
            del self._revived[call]
            watch.remove(revived)
            if revived.poll is not None:
                revived.poll.cancel()
        self._replay.order.rank_by_arrival(call.key, call.key)

    def check_overtaking(self, key: str) -> None:
        """Warns if a step begins while a step of a failed `gather` still runs.

        Clauses: [RUN-LISTEN-OVERTAKING]
        """
        self.may_overtake = not report_overtaking(self._calls, self._replay.workflow, key)

    async def _expire(self, call: Call, due: datetime, *, was_due: bool, hears_first: bool) -> None:
        """Lets other waits return first whose records predate this deadline. [RUN-LISTEN-TIMER]

            paid = asyncio.create_task(run.awaiting("paid", bool))  # is signalled between two polls
            await asyncio.wait([paid, expired], return_when=asyncio.FIRST_COMPLETED)

        `was_due` says that the deadline had already passed when the call began. The competing wait
        may then be in a task that has yet to run.
        Test: `test_what_was_stored_before_a_timer_was_due_wins`.
        """
        order = self._replay.order
        if self._calls.state.is_over or call.key not in order.parking.by_key:
            return
        has_waits = len(self._waits) > (call in self._waits)
        has_lookers = any(ticket.key != call.key for ticket in order.parking.looking)
        if hears_first or has_waits or has_lookers or (was_due and not self._calls.lane.is_quiet):
            self._catching_up = self._catching_up or asyncio.Lock()
            async with self._catching_up:  # deadlines that pass together share one load
                if max(self._heard_at, self._records.claim.holder.at) < due:
                    await self._catch_up_despite_outage()
        if not call.is_woken_early:
            order.rank_by_deadline(call.key, due)

    async def _catch_up_despite_outage(self) -> None:
        """Keeps asking an unavailable store for as long as a step function runs.

            await asyncio.gather(run.step("pay", pay), run.sleep("nap", MINUTE), paid)

        A request gives up after one lease. Giving up would end the pass, and interrupt `pay`.
        Test: `test_a_sleep_that_ends_in_an_outage_does_not_interrupt_a_step`.
        """
        while True:
            try:
                return await self._catch_up()
            except Fenced as lost:
                if lost.reason is None or not self._calls.executing_keys:
                    raise
            # Pause, because a closed store fails immediately and this loop would spin.
            await sleep(self._interval)

    def begin(self) -> None:
        """Registers the pass for polling, which lasts as long as `is_listening` is true."""
        if self.is_listening:
            self._find_watch().add(self, self._interval)
            if self._replay.interceptor is not None:
                self._replay.interceptor.on_listen(self.poll_soon)
            if (simulator := Simulator.current) is not None:
                simulator.on_listen(self._replay.workflow, self.poll_soon)

    def listen_for_cancel(self, stop_steps: Callable[[], None]) -> None:
        """Makes the pass poll for a cancellation, and call a function when one has come."""
        self._on_cancel = stop_steps

    def stop_listening_for_cancel(self) -> None:
        """Undoes `listen_for_cancel`."""
        self._on_cancel = None

    def _find_watch(self) -> Watch:
        self._watch = self._watch or self._context.get(shared_watch)
        if self._watch is None or self._watch.checkpointer is not self._records.checkpointer:
            # No worker's watch covers this checkpointer, so the pass gets a watch of its own.
            self._watch = self._context.copy().run(Watch, self._records.checkpointer)
        return self._watch

    @property
    def _interval(self) -> float:
        return interval_for(self._records.claim.alive)

    def delays(self, timer: Timer) -> bool:
        """Returns whether a due asyncio timer has to wait until the store has been polled."""
        order = self._replay.order
        parking = order.parking
        if order.log.is_replaying or self._calls.state.has_returned:
            return False
        waiting = (parking.by_key.get(call.key) for call in self._waits if self.is_waiting)
        rivals = [one for one in (*waiting, *parking.looking) if one is not None]
        if self._timer_delay is None:
            if not rivals:
                return False
            self._timer_delay = TimerDelay(self._calls.lane, order, self._context)
        return self._timer_delay.delays(timer, rivals, self._catch_up)

    @property
    def is_polling_for_timer(self) -> bool:
        """Whether a timer is about to fire, so that the workflow is not idle."""
        is_polling = self._timer_delay is not None and self._timer_delay.is_polling
        return is_polling and not self._calls.state.is_over

    def listen(self) -> None:
        """Keeps polling for a short time, while the pass cannot suspend.

        That is so while a branch awaits something other than a `run` call.
        """
        self._held_up_until = self._calls.lane.true_time() + _HELD_UP
        self.begin()

    def stop(self) -> None:
        """Cancels the polls that are in flight, because the pass may suspend."""
        if self._timer_delay is not None:
            self._timer_delay.stop()
        if self._poll is not None:
            self._poll.cancel()

    def close(self) -> list[asyncio.Task[None]]:
        """Stops polling, and returns the polling tasks that have to end with the pass."""
        tasks = [] if self._poll is None else [self._poll]
        if self._timer_delay is not None:
            tasks += self._timer_delay.stop()
        if self._watch is not None:
            self._watch.remove(self)
            if self._watch is not self._context.get(shared_watch):
                tasks += self._watch.close()
        return tasks

    def still_awaited(self, outside: Outside) -> Outside:
        """Returns the branches waiting outside a `run` call that a cancellation has to wait for.

            async def mail():
                async with lock:  # another workflow has it for minutes
                    await run.step("mail", send)

            await asyncio.gather(mail(), run.awaiting("paid", bool))

        `mail` is left out. Otherwise "paid" would not raise `Cancelled` until the other workflow
        has released the lock.
        Test: `test_a_cancellation_is_delivered`.
        """
        cancellation = self._replay.cancellation
        order = self._replay.order.log
        is_pending = cancellation.is_noticed and not cancellation.is_delivered
        if not is_pending or order.head is not None:
            return outside
        cleanup = self._records.after(keys.CANCELLED) if keys.CANCELLED in self._records else ()
        is_replayed = all(key in cleanup for key in self._replay.names.unasked)
        if not is_replayed and not order.exists:
            return outside
        # A sleep that a recorded call follows is in the recorded order, so `Cancelled` need not
        # wait for any other. The handover of a lock may not be, so a branch at a lock is left out
        # only once the replay is complete.
        timers = self._calls.lane.timers.pending.values()
        spared = {timer.task for timer in timers if timer.wakes_its_task}
        spared.update(outside.at_shared if is_replayed else ())
        return replace(
            outside,
            tasks=[task for task in outside.tasks if task not in spared],
            at_shared=[task for task in outside.at_shared if task not in spared],
        )

    # Used by `Watch`

    @property
    def is_listening(self) -> bool:
        """Whether a new record could affect the pass, now or once `Cancelled` has been raised."""
        has_waits = bool(self._waits) and not self._calls.state.has_returned
        has_reason = has_waits or self._is_held_up or self.is_cancellable
        return has_reason and not self._calls.state.is_over

    @property
    def _is_held_up(self) -> bool:
        return self._calls.lane.true_time() < self._held_up_until

    @property
    def is_waiting(self) -> bool:
        """Whether a record may end a wait. A cancelled workflow first has to get `Cancelled`."""
        if not self._waits or self._calls.state.is_over or self._calls.state.has_returned:
            return False
        return keys.CANCEL not in self._records or self._replay.cancellation.is_delivered

    @property
    def is_cancellable(self) -> bool:
        """Whether a cancellable step runs."""
        return self._on_cancel is not None

    @property
    def must_poll(self) -> bool:
        """Whether the pass has to poll for a reason that a search of the store would not find."""
        if self._replay.cancellation.is_noticed:
            return self.is_cancellable or bool(self._with_news())
        return self._records.is_overdue or bool(self._with_news())

    def signs(self) -> Iterator[tuple[str, str]]:
        """Yields `(workflow, key)` for the records whose existence suggests that a poll is due.

        These are guesses: a child that fails has no outcome, and an inbox may skip numbers.
        """
        workflow = self._replay.workflow
        if not self._replay.cancellation.is_noticed:
            yield workflow, keys.CANCEL
        for wait, record, sender, *_ in self._waits.values() if self.is_waiting else ():
            yield (sender, keys.OUTCOME) if sender else (workflow, self._records.next_entry)
            if wait.kind == "value":
                yield workflow, record

    def poll_soon(self) -> None:
        """Begins a poll, unless one is in flight."""
        if self.is_listening and (self._poll is None or self._poll.done()):
            self._poll = asyncio.Task(self._hear_quietly(), context=self._context)

    async def _hear_quietly(self) -> None:
        with suppress(Exception, Fenced):  # The heartbeat reports an outage or a lost claim.
            await self._hear()

    # Loading new records

    async def _catch_up(self) -> None:
        """Loads all that the store has for the waits right now, because a timer is due."""
        asked_at = self._records.claim.now()
        for call, revived in list(self._revived.items()):
            await self._records.claim.insist(call.key, revived.ask)
        await self._hear()
        self._heard_at = max(self._heard_at, asked_at)

    async def _hear(self) -> None:
        """Loads the new records, and ends the matching waits."""
        cancellation = self._replay.cancellation
        if not cancellation.is_noticed or cancellation.is_delivered:
            await cancellation.poll()
        if cancellation.is_noticed and self._on_cancel is not None:
            self._on_cancel()
        self.wake_with_news()

    def wake_with_news(self) -> None:
        """Ends the waits whose records are loaded, in the order of the store.

            veto = asyncio.create_task(run.awaiting("veto", bool))  # came during the last step
            go = asyncio.create_task(run.receive("go", str, after=None))  # came later, loads both

        `run.receive` calls this after it has loaded the records, or "go" would win.
        Test: `test_the_earlier_of_two_events_wins_a_race`.
        """
        if woken := self._with_news():
            positions = dict(zip(self._records.refreshed, count()))
            woken.sort(key=lambda call: positions.get(self._waits[call].record, len(positions)))
            for call in woken:
                self._wake(call)

    def _with_news(self) -> list[Call]:
        return list(filter(self._has_come, self._waits)) if self.is_waiting else []

    def _has_come(self, call: Call) -> bool:
        if call in self._revived:
            return self._revived[call].has_ended
        awaited = self._waits[call]
        if awaited.wait.kind == "message":
            return bool(self._records.entries(awaited.record))
        if awaited.record in self._records:
            return not awaited.is_premature()
        return self._is_signalled(awaited)

    def _is_signalled(self, awaited: _Awaited) -> bool:
        """Returns whether a signal ends a wait. Beside a step, a mistyped one does not.

            await asyncio.gather(run.step("pack", pack), run.awaiting("amount", int))  # gets "five"

        `NotParsed` would end the pass and interrupt `pack`, although 5 may follow in time.
        Test: `test_a_mistyped_signal_does_not_interrupt_a_step`.
        """
        records = self._records
        if awaited.wait.kind != "value" or not records.signals.for_wait(records, awaited.record):
            return False
        may_refuse = self._is_held_up and not self._calls.executing_keys
        return may_refuse or not awaited.is_mistyped()

    def _wake(self, call: Call) -> None:
        self._replay.order.rank_woken(call.key, self._waits.pop(call).wait, is_overdue=False)
        self._replay.order.move()
        self._calls.dormant.restore(call)
        call.is_woken_early = self.may_overtake = True
        call.go_on()
