"""`Machine`: one replay of a workflow function, which goes on as records are added.

Rule 1: a call returns only from its record.

    receipt = await run.step("charge", charge)

The machine notes the call, and the driver does the work and records its ending. The workflow gets
that ending from the journal, the first time just as in each replay.
"""

import asyncio
import sys
from asyncio.tasks import sleep
from collections.abc import Callable, Coroutine
from contextvars import copy_context
from datetime import timedelta
from functools import partial
from typing import assert_never
from weakref import proxy

from durable_core import keys
from durable_core._kernel.calls import (
    Call,
    Child,
    Mark,
    Patch,
    Step,
    Timer,
    Work,
    is_action,
    is_question,
    is_step,
)
from durable_core._kernel.errors import added_step_failed
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.event_loop import WorkflowLoop
from durable_core._kernel.loop.runner import TimerHandle
from durable_core._kernel.loop.scopes import current_scope
from durable_core._kernel.loop.sites import Protection, Site
from durable_core._kernel.loop.tasks import PatientFuture, WorkflowTask
from durable_core._kernel.machine.cancellation import Cancellation
from durable_core._kernel.machine.deploys import Deploys
from durable_core._kernel.machine.ending import End
from durable_core._kernel.machine.failures import Failures
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.order import Delivery, Hold, Order
from durable_core._kernel.machine.past import Past
from durable_core._kernel.machine.scopes import Scopes
from durable_core._kernel.machine.timers import TimerNames
from durable_core._marks import mark_step
from durable_core._records.exception_form import rebuild
from durable_core._records.failures import step_failed
from durable_core.errors import Nondeterministic, OutcomeUnknown
from durable_core.history import _engine_events as events
from durable_core.hooks._scopes import Stopped

_LONGEST_TIMER = 3e9  # seconds. anyio asks for an infinite one
_DELIVERIES_IN_A_ROW = 200  # before a long replay lets the application's loop run


class Machine:
    """Runs the workflow function on a loop of its own.

    Attributes:
        hold: Why the replay cannot go on by itself, after `catch_up`.
        is_void: The function has to be replayed, because of an exception that may be withdrawn.
        is_closed: The pass no longer needs this replay.
    """

    def __init__(
        self,
        journal: Journal,
        news: asyncio.Event,
        function: Callable[["Machine"], Coroutine[object, object, object]],
        is_final: Callable[[BaseException], bool],
        past: Callable[["Machine"], Past],
        *,
        has_worker: bool,
    ) -> None:
        workflow = journal.workflow
        self.journal = journal
        self.calls = OpenCalls(workflow)
        weak = proxy(self)  # a reference cycle would leave each replay to the garbage collector
        self.loop = WorkflowLoop(workflow, weak, news, journal.records.claim.alive)
        self.main: Branch = self.loop.create_task(function(self)).branch
        self.cancellation = Cancellation(self.calls, self.main)
        self.deploys = Deploys(journal, self.calls)
        self.scopes = Scopes(journal, self.calls, self.loop)
        self.order = Order(journal, self.calls, self.deploys, self.cancellation, self.scopes)
        self.failures = Failures(journal, self.calls, is_final, has_worker=has_worker)
        self.end = End(self.loop, self.calls, self.cancellation, self.main)
        self.hold: Hold | None = None
        self.is_void = False
        self.is_closed = False
        self.timers = TimerNames(journal, self.calls)
        self._in_a_row = 0  # deliveries since the application's loop has surely run
        self._probe = journal.records.hooks.probe
        self.past = past(weak)

    # For the workflow

    async def call(self, key: str, work: Work) -> None:
        """Makes a call, and returns when its value is in the records. Raises its error."""
        if self.is_closed:
            await self.loop.create_future()
        if self._probe is not None:
            self._probe.on_call(key)
        own = self.loop.own_site()
        call = self._open(key, self.calls.reserve(key, work), work, own)
        has_returned = self.past.note_call(call)
        if (listener := self.scopes.listener) is not None:
            listener.note_call(key, has_ended=self.journal.ending_of(call) is not None)
        if has_returned or self._is_unpatched(call):
            self.calls.remove(call)
            return
        self.order.notice(call)
        ending = await self._wait_for_ending(call, own)
        if not isinstance(ending, events.Returned):
            error = self._error_of(call, ending)
            if listener is not None:
                listener.note_error(key, error)
            raise error

    def _is_unpatched(self, call: Call) -> bool:
        """A patch that is false returns without a wait, since the old code had none there.

            if await run.patched("greet"): ...
            async with lock:  # no other task may get it first

        So once such an answer is recorded, a function with several tasks is replayed.
        """
        return isinstance(call.work, Patch) and self.journal.records.get(call.key) is False

    def replay_at_once(self, key: str, work: Step) -> bool:
        """Makes the call of a step that would return next anyway. Returns whether it is one.

        Most of a long replay consists of such calls, and they need no round of the loop.
        """
        journal = self.journal
        position = journal.positions.get(key)
        if position is None or key in journal.troubled or key in self.calls.made:
            return False
        if self._in_a_row >= _DELIVERIES_IN_A_ROW or not self._is_undisturbed():
            return False
        self._in_a_row += 1
        self.timers.epoch = self.calls.reserve(key, work)
        self.calls.moves += 1
        self.deploys.reached = max(self.deploys.reached, position)
        return True

    def _is_undisturbed(self) -> bool:
        """Returns whether no other task can move, and no rule but the first would see a call."""
        calls, loop = self.calls, self.loop
        if calls.new or calls or loop.lock_waits or not loop.is_quiet or self.end.has_returned:
            return False
        if self.failures.unanswered or sys.exception() or self._probe or self.scopes.listener:
            return False
        task = asyncio.current_task(loop.as_asyncio)
        branch = task.branch if type(task) is WorkflowTask else loop.current_branch()
        if branch is None or branch.is_in_throw or branch.site.handling or branch.task.cancelling():
            return False
        if self.is_closed or self.journal.boundary or keys.CANCEL in self.journal.positions:
            return False
        return self.cancellation.has_had_chance

    def _open(self, key: str, name: str, work: Work, own: Site) -> Call:
        branch = self.loop.current_branch() or self.main
        call = Call(
            key, name, work, branch, own.within(branch.site), copy_context(), current_scope.get()
        )
        self.cancellation.note_call(call)
        if self.calls.get(key) is not None and not self.failures.has_exception:  # no retry loop
            self.calls.dropped.add(call)
        self.calls.add(call)
        self.calls.new.append(call)
        return call

    async def _wait_for_ending(self, call: Call, own: Site) -> events.Ending | None:
        """If the task is cancelled, a step still has to end first, and a cleanup goes on."""
        future = call.future = asyncio.Future(loop=self.loop.as_asyncio)
        interruption: asyncio.CancelledError | None = None
        ending: events.Ending | None = None
        is_put_off = False
        while True:
            try:
                if call.branch.is_in_throw and not call.is_patient:
                    own = await self._look_again(call)
                ending = await future
                break
            except asyncio.CancelledError as error:
                if self.is_closed:
                    raise
                if isinstance(future, PatientFuture) and not future.cancelled():
                    ending = future.result()  # asyncio has kept back what it ignored
                    break
                if interruption is None and self.cancellation.puts_off(call, own):
                    is_put_off = True
                elif interruption is None:
                    interruption = error
                    self._interrupt(call)
                    if not is_step(call.work):
                        self.calls.free(call)
                        raise
                if future.done() and not future.cancelled():  # it was delivered just before
                    ending = future.result()
                    break
                future = call.future = PatientFuture(loop=self.loop.as_asyncio)
        if interruption is not None:
            self.calls.free(call)
            raise interruption
        if is_put_off:
            self.loop.call_soon(call.branch.cancel_again)
        return ending

    async def _look_again(self, call: Call) -> Site:
        """Corrects the site of a call once its task shows all its frames again."""
        await sleep(0)
        own = self.loop.own_site()
        call.site = own.within(call.branch.site)
        self.cancellation.note_call(call)
        return own

    def _interrupt(self, call: Call) -> None:
        """A step stays open until it has stopped, and a child because it may have to be stopped."""
        call.is_interrupted = True
        call.future = None
        if self._probe is not None:
            self._probe.on_interrupted(call.key)
        if isinstance(call.work, Child):
            self.failures.note_left_child(call.work)
        elif not is_step(call.work):
            self.calls.remove(call)

    def _error_of(self, call: Call, ending: events.Ending | None) -> BaseException:
        """Returns what a call raises that has no value."""
        workflow = self.journal.workflow
        original = self.journal.originals.get(call.name)
        if not isinstance(ending, events.FailedWith):
            self.calls.free(call)
        error: Exception
        match ending:
            case None:
                passing = call.site.handling
                return asyncio.CancelledError() if passing is None else passing
            case events.WasCancelled():
                return self.cancellation.error_for(call)
            case events.WasInterrupted() if call.is_stopped:
                return Stopped(workflow, call.key)
            case events.WasInterrupted() | events.Returned():
                reason = "an earlier pass has cancelled that step here, and this code does not"
                self.loop.refuse(Nondeterministic(workflow, call.key, reason))
            case events.Unknown():
                error = OutcomeUnknown(workflow, call.key)
            case events.FailedWith(failure=failure):
                error = step_failed(workflow, call.key, failure)
            case events.Raised(error=caught):
                error = rebuild(workflow, call.key, caught.form) if original is None else original
                mark_step(error, call.key)
            case _:
                assert_never(ending)
        if original is not None and original is not error:
            error.__cause__ = original
        self.failures.note_error(call, error)
        return error

    # For the loop

    def open_timer(self, delay: float, timer: TimerHandle) -> None:
        if self.is_closed:
            return
        name = self.timers.provisional_name()
        work = Timer(timedelta(seconds=min(max(delay, 0), _LONGEST_TIMER)), timer)
        call = self._open(name, name, work, self.loop.own_site())
        timer.on_cancel = partial(self.calls.remove, call)
        self.timers.enter(call)
        self.past.note_call(call)

    def may_shield(self) -> bool:
        """A shield that opens after `cancel` protects only a cleanup, or nothing would stop."""
        if self.cancellation.reason is None and not self.journal.is_cancelled_from_start:
            return True
        branch = self.loop.current_branch()
        if branch is None:
            return False
        site = self.loop.own_site().within(branch.site)
        return branch.awareness.is_told or site.protection > Protection.NONE

    def note_end(self, branch: Branch) -> None:
        if self.is_closed:
            return
        if branch is self.main:
            self.end.note_return()
        elif not branch.task.cancelled():
            for part in self.failures, self.scopes, self.end, self.cancellation:
                part.note_end(branch)

    # For the driver

    async def start(self) -> None:
        """Runs the function up to its first calls."""
        await self._react(None)

    async def catch_up(self) -> None:
        """Delivers what the journal has for the workflow, until it has nothing more."""
        self.hold = None
        while self.end.error is None and not self.is_void:
            self._in_a_row += 1
            if self._in_a_row > _DELIVERIES_IN_A_ROW:
                self._in_a_row = 0
                await sleep(0)
            if self.loop.errands.has_news:
                await self._react(None)
                continue
            match following := self.past.take_next() or self.order.take_next():
                case Delivery():
                    await self._take(following)
                case Hold() | None:
                    self.hold = following
                    return
                case _:
                    await self._react(following)

    async def _take(self, delivery: Delivery) -> None:
        call, ending, is_added = delivery
        if len(self.loop.branches) > 1 and self._is_unpatched(call):
            self.is_void = True
            return
        is_raised = is_added and isinstance(ending, events.Raised)
        if is_raised and (hidden := next(self.deploys.work_ahead(), None)) is not None:
            self._fail_unseen(call, self._error_of(call, ending), hidden.call)
            return
        if is_added and not isinstance(ending, events.Returned):
            self.deploys.refuse_to_hide(call, "a failure there")
        if not is_added and not isinstance(call.work, Patch):
            self.timers.epoch = call.name
        if self.loop.lock_waits:
            self.deploys.note_lock_wait()
        await self._react(partial(self._deliver, call, ending))

    def _fail_unseen(self, added: Call, error: BaseException, hidden: str) -> None:
        """An added step is retried and never caught, since its handler may undo recorded steps."""
        is_retried = bool(self.failures.uncaught(error))
        self.end.fail(error if is_retried else added_step_failed(added.key, error, hidden))
        self.is_void = is_retried

    def _deliver(self, call: Call, ending: events.Ending | None) -> None:
        self.calls.remove(call)
        if self._probe is not None:
            self._probe.on_ending(call.name)
        if call.is_interrupted and not isinstance(ending, events.Returned):
            self.failures.note_interruption(call)
        if isinstance(call.work, Timer):
            self.loop.fire(call.work.handle, call.site.protection)
        elif call.future is not None and not call.future.done():
            call.future.set_result(ending)

    async def _react(self, event: Callable[[], object] | None) -> None:
        """Lets the workflow react to one event, and then to what follows from its new state."""
        had_returned = self.end.has_returned
        await self._settle(event)
        while self.end.error is None and (follow_up := self._follow_up()) is not None:
            await self._settle(follow_up)
        if self.loop.refusal is not None:
            raise self.loop.refusal
        new = self.calls.new
        self.calls.new = []
        for timer in self.timers.name(new) if self.calls.timers else ():
            self.order.notice(timer)
        if self.failures.has_skipped and not any(call in self.calls for call in new):
            self.failures.note_quiet(self.loop.branches.values())
        has_moved = bool(new) or self.end.has_returned or self.end.error is not None
        self.is_void = self.failures.has_skipped or (has_moved and bool(self.uncaught()))
        if self.end.error is None and not self.is_void:
            for call in new:
                self._admit(call, is_late=had_returned)

    async def _settle(self, event: Callable[[], object] | None) -> None:
        had_returned = self.end.has_returned
        await self.loop.settle(event)
        if self.end.has_returned and not had_returned:
            self.cancellation.note_return()

    def _follow_up(self) -> Callable[[], object] | None:
        """Returns what moves the tasks on that no ending would move."""
        call = self.failures.next_to_skip()
        if call is not None:
            return partial(self._deliver, call, None)
        if (stop := self.scopes.next_stop()) is not None:
            return stop
        if self.end.has_returned:
            return self.end.next_cancellation()
        if self.cancellation.finds_function_idle() and not self.loop.errands:
            return partial(self.cancellation.raise_in_function, self.loop.branches.values())
        return None

    def _admit(self, call: Call, *, is_late: bool) -> None:
        """Notes what a new call means for the failures before it, unless it never begins."""
        if call.is_stopped or self.scopes.is_halted(call):
            return
        if isinstance(call.work, Mark) and call.is_insisted:  # the decision to undo
            self.failures.note_action(call)
        self.deploys.refuse_if_held_up(call)
        if not (is_action(call.work) or is_question(call.work)):
            self.failures.note_wait()
        if not is_action(call.work) or call.is_interrupted:
            return
        if self.cancellation.is_exposed(call):
            self.cancellation.refuse_if_swallowed(call)
            return
        if is_late:
            self.end.refuse_if_late(call)
        self.failures.note_action(call)

    def uncaught(self) -> list[str]:
        """Returns the calls whose exceptions the worker has to withdraw now."""
        if not self.failures.unanswered:
            return []
        names = self.failures.uncaught(self.end.error)
        is_added = not self.journal.standing.added.isdisjoint(names)
        return names if is_added or not names or not self._has_gone_on() else []

    def _has_gone_on(self) -> bool:
        """Returns whether older code has gone on from here, as with a handler that is removed."""
        gap = self.deploys.gap(self.order.next_position)
        return gap is not None and self.journal.knows_writer(gap.record)

    async def close(self) -> None:
        """Rule 4: suspension is no exception.

            try:
                await run.sleep("rent", WEEK)
            finally:
                await run.step("return", give_back)  # only after that week

        When nothing runs, the pass ends. Its tasks are cancelled to dispose of them, and so their
        `finally` blocks run, but no call in those is made.
        """
        self.is_closed = True
        self.calls.forget_work()
        await self.end.dispose()
