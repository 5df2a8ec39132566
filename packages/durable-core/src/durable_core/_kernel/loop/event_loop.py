"""`WorkflowLoop`: what asyncio asks of a loop. It has no I/O, and no timers of its own."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Executor
from contextvars import Context
from datetime import timedelta
from functools import partial
from typing import NoReturn, cast

from durable_core._functions.scope import scope
from durable_core._functions.unawaited import is_bare_wait
from durable_core._interpreter.callers import line_of_application
from durable_core._kernel.loop.runner import Handle, Owner, Runner, TimerHandle
from durable_core._kernel.loop.sites import caller_at
from durable_core._kernel.loop.tasks import (
    SHIELD_CODE,
    PatientFuture,
    ShieldFuture,
    WaitTask,
    WorkflowTask,
)
from durable_core._log import log
from durable_core.contract import T
from durable_core.errors import DurableError, Misconfigured

_PRIMITIVES = ("asyncio.locks", "asyncio.queues")
_AS_COMPLETED = ("as_completed", "_AsCompletedIterator")


class WorkflowLoop(Runner):
    """Makes the tasks, futures and timers of one workflow.

    Attributes:
        lock_waits: The locks and semaphores for which tasks wait, by their futures.
    """

    def __init__(
        self, workflow: str, owner: Owner, news: asyncio.Event, patience: timedelta
    ) -> None:
        super().__init__(workflow, owner, news, patience)
        self.lock_waits: dict[asyncio.Future[object], asyncio.Lock | asyncio.Semaphore] = {}
        self._last_task = zlib.crc32(workflow.encode())  # so that workflows differ in their hashes

    def create_task(
        self,
        coro: Coroutine[object, object, object],
        *,
        name: str | None = None,
        context: Context | None = None,
        eager_start: bool | None = None,
    ) -> WorkflowTask:
        self._refuse_as_completed(coro)
        if not isinstance(scope.get(), str):  # a replay lacks the tasks that a step makes
            self._last_task += 1
        branch = self._new_branch(self.current_branch(), coro)
        kind = WaitTask if is_bare_wait(coro) else WorkflowTask
        task = kind(coro, branch, self, self._last_task, name, context)
        if isinstance(task, WaitTask):
            task.line = line_of_application()
        self._register(branch, task)
        return task

    def _refuse_as_completed(self, coroutine: Coroutine[object, object, object]) -> None:
        frame = caller_at(2)
        while frame.f_back is not None and frame.f_globals.get("__name__") == "asyncio.tasks":
            if frame.f_code.co_qualname.startswith(_AS_COMPLETED):
                coroutine.close()
                advice = "give asyncio.as_completed tasks: it starts coroutines in any order"
                self.refuse(Misconfigured(advice))
            frame = frame.f_back

    def create_future(self) -> asyncio.Future[object]:
        caller = caller_at(1)
        if caller.f_code is SHIELD_CODE:
            return ShieldFuture(caller, self)
        if caller.f_code is asyncio.wrap_future.__code__:
            return self.errands.follow_pool()
        module = caller.f_globals.get("__name__")
        if module == "asyncio.taskgroups" and caller.f_locals["self"]._aborting:
            return PatientFuture(loop=self.as_asyncio)  # anyio cancels until its tasks have ended
        future = asyncio.Future[object](loop=self.as_asyncio)
        if module in _PRIMITIVES:
            primitive = caller.f_locals["self"]
            primitive._loop = None  # or a global lock would stay bound to this loop
            if isinstance(primitive, asyncio.Lock | asyncio.Semaphore):
                self.lock_waits[future] = primitive
                future.add_done_callback(self.lock_waits.pop)
        return future

    def call_soon(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> Handle:
        handle = Handle(callback, args, context)
        if self.loan is not None and args and args[0] is self.loan:
            self.loan = None
            self._ready.appendleft(handle)
            self._news.set()
            return handle
        if self._has_begun and not self.is_current:  # in a thread, or in a step
            handle.sender = self.errands.origin_of_thread()
            self.errands.hand_in(partial(self._ready.append, handle))
            return handle
        owner: object = getattr(callback, "__self__", None)
        if type(owner) is asyncio.Timeout:  # its time is over already, and it is a timer as well
            return self.call_later(0, callback, *args, context=context)
        if type(owner) is asyncio.Task:
            task = cast("asyncio.Task[object]", owner)  # whatever it returns
            if task not in self.branches and task is not asyncio.current_task():
                self._adopt_task(task, self.current_branch())
        handle.is_poll = self._running is not None and self._running.callback == callback
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(
        self,
        delay: float,
        callback: Callable[..., object],
        *args: object,
        context: Context | None = None,
    ) -> TimerHandle:
        timer = TimerHandle(callback, args, context)
        timer.due = self._time + delay
        timer.setter = caller_at(1).f_code.co_name
        self.owner.open_timer(delay, timer)
        return timer

    def call_at(
        self,
        when: float,
        callback: Callable[..., object],
        *args: object,
        context: Context | None = None,
    ) -> TimerHandle:
        timer = self.call_later(when - self._time, callback, *args, context=context)
        timer.due = when
        return timer

    def run_in_executor(
        self, executor: Executor | None, func: Callable[..., object], *args: object
    ) -> asyncio.Future[object]:
        branch = self.current_branch()
        origin = None if branch is None else (branch, self.own_site().within(branch.site))
        return self.errands.run_in_thread(executor, partial(func, *args), origin)

    def outside(self, work: Coroutine[object, object, T]) -> asyncio.Future[T]:
        """Runs a coroutine on the application's loop, as an errand."""
        task = asyncio.Task[object](work, loop=self.errands.outer)  # a factory might start it now
        return cast("asyncio.Future[T]", self.errands.follow(task))  # which gets that result

    def get_task_factory(self) -> None:
        return None

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        """Denies it to `eager_task_factory`, so that tasks start in one order on every Python."""
        return caller_at(1).f_globals.get("__name__") != "asyncio.tasks"

    def is_closed(self) -> bool:
        return False

    def call_exception_handler(self, context: Mapping[str, object]) -> None:
        """Leaves out the futures of `gather` and `shield`: the driver reports their tasks."""
        error = context.get("exception")
        is_passed_on = type(context.get("future")) not in (type(None), asyncio.Future)
        if isinstance(error, Exception) and not (is_passed_on or isinstance(error, DurableError)):
            log.error("%s", context["message"], exc_info=error)

    def refuse_io(self, *_: object, **__: object) -> NoReturn:
        """Ends the pass. A store calls this too, if it is used on this loop."""
        self.refuse(Misconfigured("a workflow function cannot do I/O: move this into a step"))

    getaddrinfo = getnameinfo = refuse_io
    create_connection = create_unix_connection = create_datagram_endpoint = refuse_io
    create_server = create_unix_server = refuse_io
    sock_connect = sock_accept = sock_recv = sock_recv_into = sock_sendall = refuse_io
    subprocess_exec = subprocess_shell = connect_read_pipe = connect_write_pipe = refuse_io
    add_reader = add_writer = add_signal_handler = refuse_io
