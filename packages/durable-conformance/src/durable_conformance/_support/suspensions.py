"""Acts at one of the waits of a call, and so between any two of its requests."""

from __future__ import annotations

import asyncio
import types
from collections.abc import Awaitable, Callable, Generator
from typing import Generic, TypeVar

T = TypeVar("T")

MOST_WAITS = 48  # of one call: a call that polls has any number
_HOLD = 0.02  # seconds after which a held call resumes, since the other may need its lock


class _Stepper(Generic[T]):
    """Awaits a call, and acts when that suspends for a certain time, counted from zero."""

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


async def act_at(wait: int, call: Awaitable[T], act: Callable[[], object]) -> T:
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
