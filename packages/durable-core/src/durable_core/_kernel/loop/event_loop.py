"""`WorkflowLoop`: an event loop without I/O and without timers of its own. It moves in `settle`."""

from __future__ import annotations

import asyncio
import sys
import zlib
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping
from concurrent.futures import Executor
from contextvars import Context, copy_context
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, NoReturn, Protocol, cast
from weakref import WeakKeyDictionary

from durable_core._functions.scope import scope
from durable_core._functions.unawaited import is_bare_wait
from durable_core._interpreter.callers import line_of_application
from durable_core._kernel.loop.branch import Branch, PlainTask
from durable_core._kernel.loop.errands import Errands
from durable_core._kernel.loop.sites import PLAIN, Protection, Site, site_of
from durable_core._kernel.loop.tasks import (
    SHIELD_CODE,
    PatientFuture,
    ShieldFuture,
    WaitTask,
    WorkflowTask,
    caller_at,
)
from durable_core._log import log
from durable_core.contract import T
from durable_core.errors import DurableError, Misconfigured

if TYPE_CHECKING:  # the stubs make every method abstract, and a workflow needs few of them
    _AbstractEventLoop = object
else:
    _AbstractEventLoop = asyncio.AbstractEventLoop

_MOST_CALLBACKS = 1_000_000  # for one event
_MOST_POLLS = 20  # in a row, for each callback that only schedules itself again
_PRIMITIVES = ("asyncio.locks", "asyncio.queues")
_AS_COMPLETED = ("as_completed", "_AsCompletedIterator")


class Handle:
    """A callback that is ready."""

    __slots__ = ("args", "callback", "context", "is_cancelled", "is_poll", "sender")

    def __init__(
        self, callback: Callable[..., object], args: tuple[object, ...], context: Context | None
    ) -> None:
        self.callback = callback
        self.args = args
        self.context = copy_context() if context is None else context
        self.is_cancelled = False
        self.is_poll = False  # it has scheduled itself
        self.sender: tuple[Branch, Site] | None = None  # of the thread that has posted it

    def cancel(self) -> None:
        self.is_cancelled = True

    def cancelled(self) -> bool:
        return self.is_cancelled

    def get_context(self) -> Context:
        return self.context

    def run(self) -> None:
        if not self.is_cancelled:
            self.context.run(self.callback, *self.args)


class TimerHandle(Handle):
    """A callback that waits until its owner has the loop `fire` it."""

    __slots__ = ("due", "on_cancel", "setter")

    due: float
    setter: str  # the name of the function that has set it
    on_cancel: Callable[[], object] | None

    def when(self) -> float:
        return self.due

    def cancel(self) -> None:
        super().cancel()
        if self.on_cancel is not None:
            self.on_cancel()


class Owner(Protocol):
    """What a loop leaves to the machine."""

    def open_timer(self, delay: float, timer: TimerHandle) -> None:
        """Takes a timer of asyncio."""

    def may_shield(self) -> bool:
        """Returns whether a shield that opens now protects its task."""
        ...

    def note_end(self, branch: Branch) -> None:
        """Notes that a task has ended, before anything that waits for it goes on."""


class WorkflowLoop(_AbstractEventLoop):
    """Runs the tasks of one workflow.

    Attributes:
        branches: The tasks that have not ended, oldest first.
        generators: The async generators that have begun, and are not closed.
        firing: While a timer's callback runs, the protection of that timer's site.
        refusal: The first error of `refuse`.
        lock_waits: The locks and semaphores for which tasks wait, by their futures.
    """

    def __init__(
        self, workflow: str, owner: Owner, news: asyncio.Event, patience: timedelta
    ) -> None:
        """`patience` is how long the workflow stands still for an errand."""
        self.branches: dict[asyncio.Task[object], Branch] = {}
        self.generators: WeakKeyDictionary[AsyncGenerator[object], None] = WeakKeyDictionary()
        self.errands = Errands(news.set)
        self.firing: Protection | None = None
        self.refusal: Exception | None = None
        self.as_asyncio = cast("asyncio.AbstractEventLoop", self)  # its base at run time
        self.lock_waits: dict[asyncio.Future[object], asyncio.Lock | asyncio.Semaphore] = {}
        self._workflow = workflow
        self._patience = patience
        self._owner = owner
        self._news = news
        self._ready: deque[Handle] = deque()
        self._running: Handle | None = None
        self._loan: asyncio.Future[None] | None = None
        self._last_task = zlib.crc32(workflow.encode())  # so that workflows differ in their hashes
        self._outer_error: BaseException | None = None
        self._last_error: BaseException | None = None
        self._threads: dict[object, tuple[Branch, Site]] = {}  # where each errand was begun
        self._has_begun = False
        self._time = 0.0
        self._ahead = 0.0  # of the application's loop, since a replay fires its timers early

    # For the machine

    def create_main_task(self, coroutine: Coroutine[object, object, object]) -> Branch:
        """Returns the branch of the workflow function, which begins in the first `settle`."""
        return self.create_task(coroutine).branch

    async def settle(self, first: Callable[[], object] | None = None) -> None:
        """Runs `first`, and then the workflow until it is quiet and has no errand left."""
        self.drain(first)
        until: float | None = None
        while True:
            if self.is_lent:
                await self._wait_for_news()
                self.drain()
            elif (callback := self.errands.take_next()) is not None:
                self.drain(callback)
                until = None
            elif self.errands.holds_workflow:
                until = until or self.errands.outer.time() + self._patience.total_seconds()
                await self._wait_for_errand(until)
            else:
                return

    async def _wait_for_errand(self, until: float) -> None:
        try:
            async with asyncio.timeout_at(until):
                await self._wait_for_news()
        except TimeoutError:
            what = f"has stood still for {self._patience} for a thread or a future"
            self.refuse(DurableError(f"workflow {self._workflow!r} {what}: do that in a step"))

    async def _wait_for_news(self) -> None:
        self._news.clear()
        await self._news.wait()

    def drain(self, first: Callable[[], object] | None = None) -> None:
        """Runs `first`, and then all callbacks. The application's loop stands still meanwhile."""
        outer = self.errands.outer
        task = asyncio.current_task()
        assert task is not None
        hooks = sys.get_asyncgen_hooks()
        self._has_begun = True
        self._outer_error = sys.exception()
        self._time = max(self._time, outer.time() + self._ahead)
        asyncio._leave_task(outer, task)
        asyncio._set_running_loop(self.as_asyncio)
        sys.set_asyncgen_hooks(self._note_generator, self._close_generator)
        try:
            if first is not None:
                first()
            self._run_ready()
        finally:
            self._running = None
            self._outer_error = None
            sys.set_asyncgen_hooks(*hooks)
            asyncio._set_running_loop(outer)
            asyncio._enter_task(outer, task)

    def _run_ready(self) -> None:
        """Callbacks that only poll, as those of anyio do, stay for the next event."""
        polls = 0
        for _ in range(_MOST_CALLBACKS):
            if not self._ready or self.is_lent or polls > _MOST_POLLS * len(self._ready):
                return
            handle = self._ready.popleft()
            polls = polls + 1 if handle.is_poll else 0
            self._running = handle
            handle.run()
        self._ready.clear()
        raise Misconfigured("a task polls without a pause: await a task or an event instead")

    def _note_generator(self, generator: AsyncGenerator[object]) -> None:
        self.generators[generator] = None

    def _close_generator(self, generator: AsyncGenerator[object]) -> None:
        self.call_soon(lambda: self.create_task(generator.aclose()))

    def fire(self, timer: TimerHandle, protection: Protection) -> None:
        """Runs a timer's callback. anyio would set the timer again if its time had not come."""
        self._ahead += max(0.0, timer.due - self._time)
        self._time = max(self._time, timer.due)
        self.firing = protection
        try:
            timer.run()
        finally:
            self.firing = None

    @property
    def is_current(self) -> bool:
        """Whether the caller runs on this loop."""
        return asyncio._get_running_loop() is self.as_asyncio

    def current_branch(self) -> Branch | None:
        """Returns the branch of the running task, if that is one of this loop."""
        task = asyncio.current_task() if self.is_current else None
        if task is None:
            return None
        return self.branches.get(task) or self._adopt_task(task, None)

    def own_site(self) -> Site:
        """Returns where the caller stands in its own task."""
        error = sys.exception()
        handling = None if error is self._outer_error else error
        return site_of(caller_at(1), Handle.run.__code__, handling)

    def outside(self, work: Coroutine[object, object, T]) -> asyncio.Future[T]:
        """Runs a coroutine on the application's loop, as an errand."""
        awaited = self.create_future()
        self.errands.run_in_task(awaited, work)
        return cast("asyncio.Future[T]", awaited)  # which gets that result

    def lend(self) -> asyncio.Future[None]:
        """Lends the running task's turn to a thread, until the future that it awaits is done.

            task = run.call(start_background)  # in a `def` workflow
            path.append("thread")  # the task appends to `path` too

        As between two awaits, nothing else runs meanwhile, and then that task goes on first.
        """
        loan = self._loan = asyncio.Future[None](loop=self.as_asyncio)
        return loan

    @property
    def is_lent(self) -> bool:
        return self._loan is not None

    @property
    def is_quiet(self) -> bool:
        """Whether no callback is ready, and no errand is open."""
        return not (self._ready or self.errands or self.errands.has_news)

    @property
    def seconds_at_rest(self) -> float:
        """How long ago it has last run a callback."""
        return self.errands.outer.time() + self._ahead - self._time

    def refuse(self, error: Exception) -> NoReturn:
        """Raises an error that ends the pass, even if the workflow catches it."""
        self.refusal = self.refusal or error
        raise error

    # For the tasks

    def may_shield(self) -> bool:
        return self._owner.may_shield()

    def passing_error(self) -> BaseException | None:
        return self._last_error if self.current_branch() is None else sys.exception()

    def before_task_runs(self) -> None:
        self.errands.watch_anyio()

    def adopt(self, awaited: object) -> object:
        """Makes an errand of a future of the application's loop, such as a task from a step."""
        if getattr(awaited, "_loop", None) is not self.errands.outer:
            return awaited
        work = cast("asyncio.Future[object]", awaited)  # nothing else has a `_loop`
        own = self.create_future()
        self.errands.follow(own, work)
        work._asyncio_future_blocking = False
        own._asyncio_future_blocking = True
        return own

    def _new_branch(self, parent: Branch | None, coroutine: object) -> Branch:
        """A thread's task stands where that thread was begun, which may be in a cleanup."""
        if parent is None and self._running is not None and self._running.sender is not None:
            branch = Branch(*self._running.sender, coroutine)
            branch.is_of_thread = True
            return branch
        site = PLAIN if parent is None else self.own_site().within(parent.site)
        return Branch(parent, site, coroutine)

    def _register(self, branch: Branch, task: asyncio.Task[object]) -> None:
        branch.task = task
        self.branches[task] = branch
        PlainTask.add_done_callback(task, self._note_end)

    def _note_end(self, task: asyncio.Task[object]) -> None:
        branch = self.branches.pop(task)
        self._last_error = branch.error
        self._owner.note_end(branch)

    def _adopt_task(self, task: asyncio.Task[object], parent: Branch | None) -> Branch:
        """Takes a plain `asyncio.Task`, as LangGraph makes them. Its readers are not seen."""
        branch = self._new_branch(parent, task.get_coro())
        branch.readers.is_retrieved = True
        self._register(branch, task)
        return branch

    # For asyncio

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
            return ShieldFuture(caller, self.branches, self)
        if caller.f_code is asyncio.wrap_future.__code__:
            return self.errands.follow_pool(self.as_asyncio)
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
        if self.is_lent and args and args[0] is self._loan:
            self._loan = None
            self._ready.appendleft(handle)
            self._news.set()
            return handle
        if self._has_begun and not self.is_current:  # in a thread, or in a step
            handle.sender = self._threads.get(self.errands.of_this_thread)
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
        timer.on_cancel = None
        timer.setter = caller_at(1).f_code.co_name
        self._owner.open_timer(delay, timer)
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

    def time(self) -> float:
        return self._time

    def run_in_executor(
        self, executor: Executor | None, func: Callable[..., object], *args: object
    ) -> asyncio.Future[object]:
        awaited = self.create_future()
        if (branch := self.current_branch()) is not None:
            self._threads[awaited] = branch, self.own_site().within(branch.site)
            awaited.add_done_callback(self._threads.pop)
        self.errands.run_in_thread(awaited, executor, partial(func, *args))
        return awaited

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
