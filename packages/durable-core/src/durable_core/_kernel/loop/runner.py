"""`Runner`: runs the callbacks of one workflow until it is quiet. It moves only in `settle`."""

import asyncio
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextvars import Context, copy_context
from datetime import timedelta
from typing import TYPE_CHECKING, NoReturn, Protocol, cast
from weakref import WeakKeyDictionary

from durable_core._kernel.loop.branch import Branch, PlainTask
from durable_core._kernel.loop.errands import Errands, Origin
from durable_core._kernel.loop.sites import PLAIN, Protection, Site, caller_at, site_of
from durable_core.errors import DurableError, Misconfigured

if TYPE_CHECKING:  # the stubs make every method abstract, and a workflow needs few of them
    _AbstractEventLoop = object
else:
    _AbstractEventLoop = asyncio.AbstractEventLoop

_MOST_CALLBACKS = 1_000_000  # for one event
_MOST_POLLS = 20  # in a row, for each callback that only schedules itself again


class Handle:
    """A callback that is ready."""

    is_cancelled = False
    is_poll = False  # it has scheduled itself
    sender: Origin | None = None  # of the thread that has posted it

    def __init__(
        self, callback: Callable[..., object], args: tuple[object, ...], context: Context | None
    ) -> None:
        self.callback = callback
        self.args = args
        self.context = copy_context() if context is None else context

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

    due: float
    setter: str  # the name of the function that has set it
    on_cancel: Callable[[], object] | None = None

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


class Runner(_AbstractEventLoop):
    """The half of `WorkflowLoop` that takes turns with the application's loop.

    Attributes:
        branches: The tasks that have not ended, oldest first.
        generators: The async generators that have begun, and are not closed.
        firing: While a timer's callback runs, the protection of that timer's site.
        refusal: The first error of `refuse`.
        loan: The future of `lend`, until it is done.
    """

    def __init__(
        self, workflow: str, owner: Owner, news: asyncio.Event, patience: timedelta
    ) -> None:
        """`patience` is how long the workflow stands still for an errand."""
        self.as_asyncio = cast("asyncio.AbstractEventLoop", self)  # its base at run time
        self.owner = owner
        self.branches: dict[asyncio.Task[object], Branch] = {}
        self.errands = Errands(self.as_asyncio, news.set)
        self.generators: WeakKeyDictionary[AsyncGenerator[object], None] = WeakKeyDictionary()
        self.firing: Protection | None = None
        self.refusal: Exception | None = None
        self.loan: asyncio.Future[None] | None = None
        self._workflow = workflow
        self._patience = patience
        self._news = news
        self._ready: deque[Handle] = deque()
        self._running: Handle | None = None
        self._outer_error: BaseException | None = None
        self._last_error: BaseException | None = None
        self._has_begun = False
        self._time = 0.0
        self._ahead = 0.0  # of the application's loop, since a replay fires its timers early

    async def settle(self, first: Callable[[], object] | None = None) -> None:
        """Runs `first`, and then the workflow until it is quiet and has no errand left."""
        self._drain(first)
        until: float | None = None
        while True:
            if self.loan is not None:
                self._news.clear()
                await self._news.wait()
                self._drain(None)
            elif (callback := self.errands.take_next()) is not None:
                self._drain(callback)
                until = None
            elif self.errands.holds_workflow:
                until = until or self.errands.outer.time() + self._patience.total_seconds()
                await self._wait_for_errand(until)
            else:
                return

    async def _wait_for_errand(self, until: float) -> None:
        self._news.clear()
        try:
            async with asyncio.timeout_at(until):
                await self._news.wait()
        except TimeoutError:
            what = f"has stood still for {self._patience} for a thread or a future"
            self.refuse(DurableError(f"workflow {self._workflow!r} {what}: do that in a step"))

    def _drain(self, first: Callable[[], object] | None) -> None:
        """Runs `first`, and then all callbacks. The application's loop stands still meanwhile."""
        outer = self.errands.outer
        task = asyncio.current_task(outer)
        assert task is not None
        hooks = sys.get_asyncgen_hooks()
        self._has_begun = True
        self._outer_error = sys.exception()
        self._time = max(self._time, outer.time() + self._ahead)
        asyncio._leave_task(outer, task)
        asyncio._set_running_loop(self.as_asyncio)
        sys.set_asyncgen_hooks(self.generators.setdefault, self._close_generator)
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
            if not self._ready or self.loan is not None or polls > _MOST_POLLS * len(self._ready):
                return
            handle = self._running = self._ready.popleft()
            polls = polls + 1 if handle.is_poll else 0
            handle.run()
        self._ready.clear()
        raise Misconfigured("a task polls without a pause: await a task or an event instead")

    def _close_generator(self, generator: AsyncGenerator[object]) -> None:
        self.as_asyncio.call_soon(lambda: self.as_asyncio.create_task(generator.aclose()))

    def fire(self, timer: TimerHandle, protection: Protection) -> None:
        """Runs a timer's callback. anyio would set the timer again if its time had not come."""
        self._ahead += max(0.0, timer.due - self._time)
        self._time = max(self._time, timer.due)
        self.firing = protection
        try:
            timer.run()
        finally:
            self.firing = None

    def lend(self) -> asyncio.Future[None]:
        """Lends the running task's turn to a thread, until the future that it awaits is done.

            task = run.call(start_background)  # in a `def` workflow
            path.append("thread")  # the task appends to `path` too

        As between two awaits, nothing else runs meanwhile, and then that task goes on first.
        """
        loan = self.loan = asyncio.Future[None](loop=self.as_asyncio)
        return loan

    def time(self) -> float:
        return self._time

    @property
    def is_current(self) -> bool:
        """Whether the caller runs on this loop."""
        return asyncio._get_running_loop() is self.as_asyncio

    @property
    def is_quiet(self) -> bool:
        """Whether no callback is ready, and no errand is open."""
        return not self._ready and self.errands.is_idle

    @property
    def seconds_at_rest(self) -> float:
        """How long ago it has last run a callback."""
        return self.errands.outer.time() + self._ahead - self._time

    def refuse(self, error: Exception) -> NoReturn:
        """Raises an error that ends the pass, even if the workflow catches it."""
        self.refusal = self.refusal or error
        raise error

    # Which task is running

    def current_branch(self) -> Branch | None:
        """Returns the branch of the running task, if that is one of this loop."""
        task = asyncio.current_task(self.as_asyncio) if self.is_current else None
        if task is None:
            return None
        return self.branches.get(task) or self._adopt_task(task, None)

    def own_site(self) -> Site:
        """Returns where the caller stands in its own task."""
        error = sys.exception()
        handling = None if error is self._outer_error else error
        return site_of(caller_at(1), Handle.run.__code__, handling)

    def passing_error(self) -> BaseException | None:
        """Returns the running task's exception, or in a callback that of the last task to end."""
        return self._last_error if self.current_branch() is None else sys.exception()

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
        self.owner.note_end(branch)

    def _adopt_task(self, task: asyncio.Task[object], parent: Branch | None) -> Branch:
        """Takes a plain `asyncio.Task`, as LangGraph makes them. Its readers are not seen."""
        branch = self._new_branch(parent, task.get_coro())
        branch.readers.is_retrieved = True
        self._register(branch, task)
        return branch
