"""`Driver`: takes turns with the machine, until the workflow waits or its function has ended."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta

from durable_core import keys
from durable_core._kernel import calls
from durable_core._kernel.calls import Call
from durable_core._kernel.driver.agenda import NEVER
from durable_core._kernel.driver.beginning import Beginning
from durable_core._kernel.driver.causes import Causes
from durable_core._kernel.driver.children import Children
from durable_core._kernel.driver.gates import Gates
from durable_core._kernel.driver.listening import Listening
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.stopping import Stopping
from durable_core._kernel.driver.waits import Waits
from durable_core._kernel.driver.withdrawals import Withdrawals
from durable_core._kernel.driver.writer import WorkersPolicy, Writer
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.machine import Machine
from durable_core._kernel.machine.order import Hold
from durable_core._log import log
from durable_core.contract import Durable, Wait
from durable_core.errors import DurableError, Fenced
from durable_core.history import _engine_events as events
from durable_core.history._interruptions import Cause

_TICK = 1e-6  # seconds at least, or a clock that rounds might never get there
_LINGER = 2.0  # seconds: a pass stays for a timer of asyncio that is due so soon
_ONLY_ADDED = (
    "%s: its other calls and its timeouts will not wake it: the replay waits for the new call %r. "
    "Put that behind run.patched"
)


class Driver:
    """Drives one pass. `replay` returns a new machine, which has yet to start."""

    machine: Machine

    def __init__(
        self,
        journal: Journal,
        durable: Durable | None,
        policy: WorkersPolicy,
        replay: Callable[[asyncio.Event], Machine],
    ) -> None:
        self._journal = journal
        self._records = journal.records
        self.durable = durable
        self.is_idle = False  # it only waits for steps, timers and news
        self._replay = replay
        writer = self.writer = Writer(journal, policy)
        self.gates = Gates(writer)
        self.steps = Steps(writer, self.gates)
        self.waits = Waits(writer)
        self.children = Children(writer, durable)
        self.stopping = Stopping(writer, self.steps, self.children)
        self.withdrawals = Withdrawals(journal)
        self._beginning = Beginning(writer, self.steps, self.waits, self.stopping)
        self._causes = Causes(writer, self.steps, self.waits, self.children)
        self._listening = Listening(writer)
        self._activities = writer.activities
        self._agenda = self._causes.agenda
        self._machines: list[Machine] = []  # an earlier one stays for the steps that it has begun
        self._is_draining = False
        self._lingers_until = 0.0  # by the loop's clock
        if (probe := self._records.hooks.probe) is not None:
            probe.look_now = self._listening.poll_soon

    # For the worker

    def drain(self) -> None:
        """Lets running `at_most_once` steps end when the pass is cancelled next."""
        self._is_draining = True

    def lose(self, lost: Fenced) -> None:
        """Ends the pass, because another one may have the workflow."""
        self._activities.abort(lost)
        self.steps.stop_all("budget", may_spare=False)

    # The pass

    def begin_turn(self) -> None:
        """Forgets what the store has said in the last turn of a kept pass."""
        for part in self.writer, self.steps, self.waits.watches, self.children, self.gates:
            part.begin_turn()
        self._agenda.wake_all()
        self._is_draining = False

    async def run(self, *, is_kept: bool = False) -> tuple[Wait, ...] | None:
        """Replays the function unless it `is_kept`. Returns its waits, or `None` at its end."""
        self._lingers_until = self.steps.loop.time() + self._records.claim.alive.total_seconds()
        try:
            try:
                if not is_kept:
                    await self._start_machine()
                waits = await self._advance()
                await self.gates.end_turn(waits or ())
                return waits
            except Exception:
                await self._activities.wait()
                await self.gates.end_turn(())
                raise
        finally:
            await self._stop_activities()
            await self._listening.stop()

    async def _stop_activities(self) -> None:
        """A result that has come is still recorded, so this waits even if it is cancelled again."""
        cause: Cause = "shutdown" if self._activities.error is None else "budget"
        may_spare = self._is_draining
        while self._activities:
            self.steps.stop_all(cause, may_spare=may_spare)
            try:
                await self._activities.wait()
            except asyncio.CancelledError:
                may_spare = False

    async def close(self, spared: Machine | None = None) -> None:
        """Disposes of the replays whose steps have ended."""
        for machine in list(self._machines):
            if machine is not spared and not self._activities.works_for(machine.main):
                await machine.close()
                self._machines.remove(machine)

    async def _start_machine(self) -> None:
        await self.close()
        self.gates.begin_replay()
        self._agenda.wake_all()
        self.machine = self._replay(self._activities.news)
        self._machines.append(self.machine)
        self.writer.calls = self.machine.calls
        await self.machine.start()

    async def _advance(self) -> tuple[Wait, ...] | None:
        while True:
            machine = self.machine
            if len(self._machines) > 1:
                await self.close(spared=machine)
            self._activities.news.clear()
            self._activities.raise_error()
            self.writer.take_news()
            await machine.catch_up()
            self._queue_markers(is_waiting=False)
            if machine.is_void:
                await self._start_over()
            elif machine.end.is_over:
                self.stopping.stop_functions(machine)  # a failure may have cancelled their tasks
                await self._activities.wait()
                self._activities.raise_error()
                return None
            elif machine.hold is not None:
                if (wait := await self._get_past(machine.hold)) is not None:
                    if len(machine.calls) > 1:
                        log.warning(_ONLY_ADDED, self._journal.workflow, wait.key)
                    await self.writer.flush()
                    return (wait,)
            elif await self._act():
                continue
            elif self._activities or self._stays_for_thread() or self._lingers():
                await self._idle()
                await self.stopping.notice_before_ending(machine)
            elif machine.uncaught():
                await self._start_over()
            else:
                return await self._suspend()

    def _queue_markers(self, *, is_waiting: bool) -> None:
        """A saga is not known to be complete while a failure in it may be withdrawn."""
        machine = self.machine
        listener = machine.scopes.listener
        if listener is None or machine.is_void:
            return
        if machine.failures.outwaited.issuperset(machine.failures.unanswered):
            for key in listener.take_markers(is_waiting=is_waiting):
                self.writer.note_later(key, None)

    async def _act(self) -> bool:
        """Does the most urgent thing, and returns whether anything may have changed."""
        machine, records = self.machine, self._records
        if records.is_stale or (records.is_overdue and keys.CANCEL not in records):
            await self.writer.look()
            return True
        self.gates.drop_stopped(machine)
        idle = self._agenda.awake(machine.calls)
        if machine.cancellation.reason is not None:
            self.stopping.hold_ups.apply_requests(machine.calls)
            idle = [call for call in idle if not machine.cancellation.is_suspended(call)]
        if records.hooks.probe is not None:
            idle = [call for call in idle if not self._beginning.is_held(machine, call)]
        if machine.scopes.open:
            idle = [call for call in idle if not machine.scopes.is_halted(call)]
        await self.steps.ask_policies(idle)
        return (
            await self._beginning.set_deadlines(machine, idle)
            or self._has_news()
            or await self._beginning.look_for_watch(machine, idle)
            or await self._end_a_call(idle)
            or self._agenda.break_line()
            or await self._beginning.begin(machine, idle)
            or self._has_news()
            or await self.gates.tidy_up()
            or self._has_news()
            or self._activities.news.is_set()
        )

    async def _end_a_call(self, idle: Sequence[Call]) -> bool:
        """No timer overtakes `Cancelled`, even one that `is_suspended` leaves alone."""
        machine = self.machine
        first = idle
        if machine.calls.timers and any(map(machine.cancellation.is_exposed, idle)):
            first = [call for call in idle if not call.is_timer]
        return (
            await self._causes.end_first(machine, first)
            or await self.stopping.stop_next(machine, idle)
            or (first is not idle and await self._causes.end_first(machine, idle))
        )

    def _has_news(self) -> bool:
        """A call that has its ending must not be taken for idle."""
        return bool(self._journal.news) or self.machine.loop.errands.has_news

    async def _start_over(self) -> None:
        """Withdraws the uncaught exceptions, or notes that they are caught. Steps run on."""
        machine = self.machine
        gap = machine.deploys.gap(machine.order.next_position)
        await self.writer.learn_writers([gap] if gap else [])
        if names := machine.uncaught():
            delay = max(machine.failures.again_in(name) or timedelta(0) for name in names)
            has_failed = machine.end.error is not None
            timers = machine.failures.timers_to_restart(names, has_failed=has_failed)
            await self.writer.add(events.Void((*names, *timers), self._records.claim.now() + delay))
            self.withdrawals.note(names, machine.end.error)
        else:
            await self.writer.add(*map(events.Kept, machine.failures.withdrawable()))
        await self._start_machine()

    async def _get_past(self, hold: Hold) -> Wait | None:
        """Runs a call that a deploy has added. Returns its backoff, if that is not over."""
        machine = self.machine
        call = hold.added
        if call is None:
            await self.writer.load_written()
            return None
        is_lone_patch = isinstance(call.work, calls.Patch) and machine.calls.only is call
        await self.steps.ask_policies([call])
        is_cancelled = keys.CANCEL in self._records and not machine.cancellation.is_protected(call)
        if is_cancelled and call not in self._activities:
            wait = hold.gap if self._journal.cancellation is None else None  # where it may land
            await self.stopping.refuse_to_hide(machine, call, wait)
        now = self._records.claim.now()
        if call.name not in self._journal.standing.added and not is_lone_patch:
            await self.writer.add(events.Added(call.name))
        elif call in self._activities:
            await self._activities.news.wait()
        elif machine.cancellation.is_exposed(call):
            await self.stopping.cancel(machine, call)
        elif self._beginning.is_held(machine, call):
            return self._wait_of(call)
        elif (wait := self.steps.wait_of(call)) and wait.due and wait.due > now:
            await self._activities.wait()
            return wait
        elif not await self.gates.admits(call):
            await self._activities.wait()
            return self.gates.wait_of(call)
        elif calls.is_question(call.work):
            await self.waits.answer(call, machine.deploys, is_added=True)
        else:
            await self._beginning.begin_actions(machine, [call])
        return None

    # Waiting

    def _lingers(self) -> bool:
        """For one lease at most, or a loop of short timers would hold its worker forever."""
        if not self.machine.calls.timers or self.steps.loop.time() > self._lingers_until:
            return False
        left = map(self._seconds_left, self.machine.calls)
        return any(seconds is not None and seconds <= _LINGER for seconds in left)

    def _stays_for_thread(self) -> bool:
        """A silent thread whose call waits is taken to wait for that, and ends with the pass.

        asked = task(ask)(state).result()  # in a `def` entrypoint of LangGraph, and backs off
        """
        loop = self.machine.loop
        if not loop.errands or loop.seconds_at_rest < _LINGER:
            return bool(loop.errands)
        return not any(call.branch.is_of_thread for call in self.machine.calls)

    def _seconds_left(self, call: Call) -> float | None:
        counts = call.is_timer and not self.machine.cancellation.is_suspended(call)
        return self.waits.seconds_left(call) if counts else None

    async def _idle(self) -> None:
        """Waits until a step or an errand ends, a wait is due, or a poll has looked for news."""
        self.withdrawals.log()
        self._listening.listen(self.steps)
        delays = list(self._seconds_until_dues())
        if self.machine.loop.errands:
            delays.append(_LINGER)
        news = self._activities.news
        timer = self.steps.loop.call_later(max(min(delays), _TICK), news.set) if delays else None
        self.is_idle = True
        try:
            await news.wait()
        finally:
            self.is_idle = False
            if timer is not None:
                timer.cancel()

    def _seconds_until_dues(self) -> Iterator[float]:
        """Also lets the calls rest that only a time or another writer can end."""
        now = self._records.claim.now()
        for call in self._agenda.awake(self.machine.calls):
            if (seconds := self._seconds_left(call)) is not None:
                yield seconds
            elif (wait := self._wait_of(call)) is not None:
                if not isinstance(call.work, calls.Watch) and self.gates.wait_of(call) is None:
                    self._agenda.rest(call, wait)
                elif wait.due is not None:
                    yield (wait.due - now).total_seconds()
        if self._agenda.next_due is not NEVER:
            yield (self._agenda.next_due - now).total_seconds()

    async def _suspend(self) -> tuple[Wait, ...]:
        waits = tuple(filter(None, map(self._wait_of, self.machine.calls)))
        if not waits:
            raise DurableError(
                f"the tasks of workflow {self._journal.workflow!r} wait for each other, or for "
                "something outside the workflow, such as a global semaphore: do that in a step"
            )
        await self.waits.record_timers(self.machine.calls)
        self._queue_markers(is_waiting=True)
        await self.writer.flush()
        if self.machine.cancellation.reason is not None:
            await self.stopping.hold_ups.note_pause(self.machine)
        return waits

    def open_waits(self) -> tuple[Wait, ...]:
        """Returns the waits for a value, among others. Only an idle driver knows them."""
        return tuple(filter(None, map(self._wait_of, self._agenda.may_ask(self.machine.calls))))

    def _wait_of(self, call: Call) -> Wait | None:
        machine = self.machine
        if call in self._activities or machine.cancellation.is_suspended(call):
            return None
        if machine.scopes.is_halted(call):
            return None
        if self._beginning.is_held(machine, call):
            return Wait("value", call.key, None)
        is_exposed = machine.cancellation.is_exposed(call)
        return self.gates.wait_of(call) or self._causes.wait_of(call, is_exposed=is_exposed)
