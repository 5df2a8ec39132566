"""*Errands*: work that a workflow has done outside its loop, on every pass and without a record.

    quick = asyncio.create_task(run.step("quick", quick))
    await asyncio.to_thread(render)  # as a framework does with a plain callback
    if quick.done(): ...

How long `render` takes must not decide the branch. So the workflow stands still during an errand,
while the application's loop does not, and results come back in the order of their requests.
"""

import asyncio
import sys
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol, TypeAlias, cast

from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.sites import Site

Origin: TypeAlias = tuple[Branch, Site]  # where a thread was begun


class _Limiter(Protocol):
    """The part of anyio's `CapacityLimiter` that tells of its threads."""

    total_tokens: float
    borrowed_tokens: int


@dataclass(eq=False, slots=True)
class _Errand:
    """One errand.

    Attributes:
        awaited: What the workflow awaits: a future of its own loop.
        work: A future of the application's loop.
        is_free: Its thread has called the workflow and may wait for it, so nothing waits for it.
    """

    awaited: asyncio.Future[object]
    work: asyncio.Future[object]
    is_free: bool = False

    @property
    def is_over(self) -> bool:
        return self.work.done() or self.awaited.cancelled()

    def report(self) -> None:
        """Passes the end of one future on to the other."""
        if not self.work.done():
            self.work.cancel()
        elif self.work.cancelled():
            self.awaited.cancel()
        elif self.awaited.done():
            self.work.exception()  # or asyncio would log it
        elif (error := self.work.exception()) is not None:
            self.awaited.set_exception(error)
        else:
            self.awaited.set_result(self.work.result())


class PoolFuture(asyncio.Future[object]):
    """The future of `asyncio.wrap_future`. The pool ends its errand, and the errand ends it."""

    work: asyncio.Future[object]

    def set_result(self, result: object, /) -> None:
        (super() if self.work.done() else self.work).set_result(result)

    def set_exception(self, exception: type | BaseException, /) -> None:
        (super() if self.work.done() else self.work).set_exception(exception)


class _ThisThread(threading.local):
    awaited: asyncio.Future[object] | None = None  # of the errand that runs in it
    origin: Origin | None = None


_this_thread = _ThisThread()


class Errands:
    """The errands of one workflow, and the callbacks that threads and steps have posted to it."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_news: Callable[[], object]) -> None:
        self.outer: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self._loop = loop
        self._on_news = on_news
        self._open: deque[_Errand] = deque()
        self._posted: deque[tuple[Callable[[], object], object]] = deque()
        self._anyio: _Limiter | None = None

    def __bool__(self) -> bool:
        return bool(self._open)

    def follow(self, work: asyncio.Future[object]) -> asyncio.Future[object]:
        """Returns a future of the workflow's loop that ends as one of the application's does."""
        awaited = asyncio.Future[object](loop=self._loop)
        self._begin(awaited, work)
        return awaited

    def _begin(self, awaited: asyncio.Future[object], work: asyncio.Future[object]) -> None:
        self._open.append(_Errand(awaited, work))
        work.add_done_callback(lambda _: self._on_news())

    def adopt(self, awaited: object) -> object:
        """Makes an errand of a future of the application's loop, such as a task from a step."""
        if getattr(awaited, "_loop", None) is not self.outer:
            return awaited
        work = cast("asyncio.Future[object]", awaited)  # nothing else has a `_loop`
        own = self.follow(work)
        work._asyncio_future_blocking = False
        own._asyncio_future_blocking = True
        return own

    def run_in_thread(
        self, pool: Executor | None, function: Callable[[], object], origin: Origin | None
    ) -> asyncio.Future[object]:
        """Returns a future of the workflow's loop that ends as a function does."""
        awaited = asyncio.Future[object](loop=self._loop)

        def work() -> object:
            _this_thread.awaited = awaited
            _this_thread.origin = origin
            try:
                return function()
            finally:
                _this_thread.awaited = None

        vars(work)["errand"] = function  # for a tool that watches what threads are given
        self._begin(awaited, self.outer.run_in_executor(pool, work))
        return awaited

    def set_free(self, awaited: object) -> None:
        """Lets an errand last as long as it likes, while the workflow goes on."""
        for errand in self._open:
            errand.is_free |= errand.awaited is awaited

    def follow_pool(self) -> PoolFuture:
        """Returns a future of the workflow's loop, for what it has submitted to a pool itself."""
        awaited = PoolFuture(loop=self._loop)
        awaited.work = self.outer.create_future()
        self._begin(awaited, awaited.work)
        return awaited

    def origin_of_thread(self) -> Origin | None:
        """Returns where the caller's thread was begun, if this workflow still waits for it."""
        awaited = _this_thread.awaited
        is_open = awaited is not None and awaited.get_loop() is self._loop and not awaited.done()
        return _this_thread.origin if is_open else None

    def hand_in(self, callback: Callable[[], object]) -> None:
        """Has the workflow's loop run a callback. Any thread may call this."""
        self._posted.append((callback, _this_thread.awaited))
        with suppress(RuntimeError):  # the application's loop has ended
            self.outer.call_soon_threadsafe(self._on_news)

    def watch_anyio(self) -> None:
        """Notices the threads of anyio. With one token, its limiter lets them run one by one."""
        if self._anyio is None and (threads := sys.modules.get("anyio.to_thread")):
            limiter: _Limiter = threads.current_default_thread_limiter()
            limiter.total_tokens = 1
            self._anyio = limiter

    @property
    def is_idle(self) -> bool:
        """Whether nothing is open, and nothing is posted."""
        return not (self._open or self._posted)

    @property
    def holds_workflow(self) -> bool:
        """Whether the workflow has to stand still."""
        return self._is_anyio_busy or any(not errand.is_free for errand in self._open)

    @property
    def has_news(self) -> bool:
        """Whether a thread has posted a callback, or an errand has ended."""
        return bool(self._posted or (self._open and any(one.work.done() for one in self._open)))

    @property
    def _is_anyio_busy(self) -> bool:
        return self._anyio is not None and self._anyio.borrowed_tokens > 0

    def take_next(self) -> Callable[[], object] | None:
        """Returns what the quiet workflow may hear of now."""
        if self._posted:
            callback, sender = self._posted.popleft()
            self.set_free(sender)
            return callback
        if self._is_anyio_busy:
            return None
        for errand in self._open:
            if errand.is_over:
                self._open.remove(errand)
                return errand.report
            if not errand.is_free:
                break
        return None
