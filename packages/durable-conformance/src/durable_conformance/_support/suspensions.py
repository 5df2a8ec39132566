"""Acts where a call suspends (at one of its "waits"), and so between any two of its requests."""

import asyncio
import time
import types
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextvars import ContextVar, copy_context
from typing import cast

type _Factory = Callable[..., asyncio.Future[object]]

MOST_WAITS = 48  # the most waits tried of one call, since a call that polls has no limit
_HOLD = 0.02  # seconds after which a held call resumes, in case the other call needs its lock
_LONGEST_HOLD = 0.5  # the limit for a hold, in seconds: a store's wait for a lock may time out
# How often a hold is renewed while one call of the intruder keeps making requests. Those may just
# be polls for the held call's lock.
_MOST_HOLDS = 5

_follower: ContextVar[Waits | None] = ContextVar("follower", default=None)
_intruder: ContextVar[Intruder | None] = ContextVar("intruder", default=None)


def _new_task(loop: object, work: object, **options: object) -> asyncio.Future[object]:
    return cast("_Factory", asyncio.Task)(work, loop=loop, **options)


class _Stepper[T]:
    """Awaits a call, and acts at its suspension number `wait`, counted from zero."""

    def __init__(self, call: Awaitable[T], wait: int) -> None:
        self._call = call
        self._wait = wait
        self.is_reached = False

    @types.coroutine
    def run(
        self,
        before: Callable[[], object] | None = None,
        after: Callable[[], Awaitable[object]] | None = None,
    ) -> Generator[object, None, T]:
        """Calls `before` when that wait begins, and awaits `after` before the call resumes."""
        steps = self._call.__await__()
        thrown: BaseException | None = None
        number = 0
        while True:
            try:
                awaited = steps.send(None) if thrown is None else steps.throw(thrown)
            except StopIteration as returned:
                result: T = returned.value
                return result
            is_chosen = number == self._wait
            self.is_reached |= is_chosen
            number += 1
            thrown = None
            if is_chosen and before:
                before()
            try:
                yield awaited
                if is_chosen and after:
                    yield from after().__await__()
            except BaseException as raised:
                thrown = raised


class Waits:
    """Counts how often one call suspends, which is called a "wait" here.

    Attributes:
        count: How many of its waits are over.
        has_only_yielded: Whether the last of them was a bare yield, as in `asyncio.sleep(0)`.
        longest: The seconds that the longest of them took.
    """

    def __init__(self) -> None:
        self.count = 0
        self.has_only_yielded = False
        self.longest = 0.0

    @types.coroutine
    def follow[T](
        self, call: Awaitable[T], after_each: Callable[[], Awaitable[object]] | None = None
    ) -> Generator[object, None, T]:
        """Awaits a call, and `after_each` after each wait. Its errors are thrown into the call."""
        steps = call.__await__()
        thrown: BaseException | None = None
        while True:
            try:
                awaited = steps.send(None) if thrown is None else steps.throw(thrown)
            except StopIteration as returned:
                result: T = returned.value
                return result
            thrown = None
            try:
                began = time.perf_counter()
                yield awaited
                self.longest = max(self.longest, time.perf_counter() - began)
                self.count += 1
                self.has_only_yielded = awaited is None
                if after_each:
                    yield from after_each().__await__()
            except BaseException as raised:
                thrown = raised

    async def follow_with_tasks[T](
        self, call: Awaitable[T], after_each: Callable[[], Awaitable[object]]
    ) -> T:
        """Follows a call, and also the tasks that it starts, which other calls may share."""
        loop = asyncio.get_running_loop()
        factory = loop.get_task_factory()
        make = cast("_Factory", factory or _new_task)

        async def followed(work: Awaitable[object]) -> object:
            return await self.follow(work, after_each)

        def start(
            _: object, work: Coroutine[object, None, object], **options: object
        ) -> asyncio.Future[object]:
            if _follower.get() is not self:
                return make(loop, work, **options)
            task = make(loop, followed(work), **options)
            # Avoids a "never awaited" warning if the task is cancelled before it begins.
            task.add_done_callback(lambda _: work.close())
            return task

        # The declared type of `set_task_factory` differs between Python versions.
        set_factory = cast("Callable[[object], None]", loop.set_task_factory)
        set_factory(start)
        token = _follower.set(self)
        try:
            return await self.follow(call, after_each)
        finally:
            _follower.reset(token)
            set_factory(factory)


class Intruder:
    """Work that runs in a task of its own, while another call is held at one of its waits.

    Attributes:
        was_alone: Whether the work has ended before the held call resumed.
        has_interrupted: Whether it has also begun while the call was held.
        is_resting: Whether the work is in `rest`, and so not waiting for a lock.
        steps: How often it has shown that it does not wait for a lock of the call.
    """

    def __init__(self, work: Callable[[], Awaitable[object]], *, slowness: float = 0) -> None:
        """`slowness` is for how many seconds a request may take without waiting for a lock."""
        self.was_alone = True
        self.has_interrupted = False
        self.is_resting = False
        self.steps = 0
        self._work = work
        self._hold = min(max(_HOLD, slowness), _LONGEST_HOLD)
        self._waits = Waits()
        # Copied now, so that the work does not inherit the store's context from the held call.
        self._context = copy_context()
        self._task: asyncio.Task[None] | None = None

    @property
    def has_begun(self) -> bool:
        """Whether the work has been started."""
        return self._task is not None

    async def let_in(self) -> None:
        """Begins the work, and returns when it ends or seems to wait for a lock of the call."""
        task = self._begin()
        holds_left = _MOST_HOLDS
        while holds_left and not task.done():
            waits, steps = self._waits.count, self.steps
            await asyncio.wait([task], timeout=self._hold)
            if self.is_resting or self.steps > steps:
                holds_left = _MOST_HOLDS
            elif self._waits.count > waits:
                holds_left -= 1
            else:
                break
        self.was_alone = self.has_interrupted = task.done()

    async def finish(self) -> None:
        """Waits for the end of the work, and starts it first if `let_in` has not."""
        await self._begin()

    async def stop(self) -> None:
        """Cancels what is left of the work."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
            if not self._task.cancelled():
                # Marks the error as retrieved: the caller has it, or has an error of its own.
                self._task.exception()

    def _begin(self) -> asyncio.Task[None]:
        async def run() -> None:
            _intruder.set(self)
            await self._waits.follow(self._work())

        if self._task is None:
            self._task = asyncio.create_task(run(), context=self._context)
        return self._task


def note_step() -> None:
    """Notes that one of an intruder's calls has returned, so that the other call stays held."""
    if (intruder := _intruder.get()) is not None:
        intruder.steps += 1


async def rest(seconds: float) -> None:
    """Sleeps. If an intruder does so, the call that is held for it stays held."""
    intruder = _intruder.get()
    if intruder is None:
        await sleep(seconds)
        return
    intruder.is_resting = True
    try:
        await sleep(seconds)
    finally:
        intruder.is_resting = False
        intruder.steps += 1


async def act_at[T](wait: int, call: Awaitable[T], act: Callable[[], object]) -> T:
    """Awaits a call, and calls a function when one of its waits begins, if it gets there."""
    return await _Stepper(call, wait).run(before=act)


async def interpose(
    wait: int, call: Awaitable[object], other: Callable[[], Awaitable[object]]
) -> bool:
    """Holds a call after one of its waits, while another call runs.

    Returns false if the call has ended before that wait. The other then runs afterwards.
    """
    stepper = _Stepper(call, wait)
    may_begin = asyncio.Event()

    async def run_other() -> None:
        await may_begin.wait()
        await other()

    async def hold() -> None:
        may_begin.set()
        await asyncio.wait([task], timeout=_HOLD)

    async with asyncio.TaskGroup() as group:
        task = group.create_task(run_other())
        await stepper.run(after=hold)
        may_begin.set()
    return stepper.is_reached
