"""Cancels a call at each turn of the event loop.

The loop's turns are counted, and not the caller's waits: a caller may wait only once, for a task
of the store that makes many requests.
"""

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterator, Sequence

from durable_conformance._support.expect import holds
from durable_conformance._support.loop_turns import between_turns, let_brief_tasks_end

type _Call = Callable[[], Awaitable[object]]

_MOST_TURNS = 400  # of one call: a call that polls has any number
_MISSES = 2  # end a series. One does not, because an early reply saves a call some turns


class Cancellation:
    """Cancels one call once, at a turn that is counted from zero."""

    def __init__(self, turn: int) -> None:
        self.turn = turn
        self._turns_seen = 0

    def __str__(self) -> str:
        return f"cancelled at turn {self.turn} of the event loop"

    @property
    def is_reached(self) -> bool:
        """Whether the call was still running at the turn."""
        return self._turns_seen > self.turn

    @property
    def cleanup_turns(self) -> int:
        """For how many further turns it ran."""
        return max(0, self._turns_seen - self.turn - 1)

    def again(self) -> Cancellation:
        """Returns the same cancellation for another call."""
        unused = copy.copy(self)
        unused._turns_seen = 0
        return unused

    async def interrupt(self, call: _Call) -> None:
        """Makes the call in a task, and waits for its end. Raises its error, if it has one."""
        await let_brief_tasks_end()
        await self._run(call)

    async def interrupt_among(self, calls: Sequence[_Call], position: int) -> None:
        """Begins calls in one turn, and cancels the one at a position. The others must return."""

        async def make(neighbour: _Call) -> None:
            await neighbour()

        async def spare(neighbour: _Call) -> None:
            task = group.create_task(make(neighbour))
            await asyncio.wait([task])
            holds(not task.cancelled(), f"a call returns beside one {self}", "it was cancelled too")

        await let_brief_tasks_end()
        async with asyncio.TaskGroup() as group:
            for index, call in enumerate(calls):
                group.create_task(self._run(call) if index == position else spare(call))

    async def _run(self, call: _Call) -> None:
        def count() -> None:
            self._strike(task, self._turns_seen)
            self._turns_seen += 1

        async def run() -> None:
            with between_turns(count):
                await call()

        async with asyncio.TaskGroup() as group:
            task = group.create_task(run())

    def _strike(self, task: asyncio.Task[None], turn: int) -> None:
        """Cancels the call's task, if this is the turn for it."""
        if turn == self.turn:
            task.cancel()


class _Twice(Cancellation):
    """As a timeout, and then a shutdown."""

    def __init__(self, turn: int, second_turn: int) -> None:
        super().__init__(turn)
        self._second_turn = second_turn

    def __str__(self) -> str:
        return f"cancelled at turns {self.turn} and {self._second_turn} of the event loop"

    def _strike(self, task: asyncio.Task[None], turn: int) -> None:
        if turn in (self.turn, self._second_turn):
            task.cancel()


class _Persistent(Cancellation):
    """As a cancel scope of anyio."""

    def __str__(self) -> str:
        return f"cancelled at every turn of the event loop from turn {self.turn} on"

    def _strike(self, task: asyncio.Task[None], turn: int) -> None:
        if turn >= self.turn:
            task.cancel()


def at_each_turn(kind: type[Cancellation] = Cancellation) -> Iterator[Cancellation]:
    """Yields a cancellation for each turn of a call. Each must be used before the next is taken."""
    misses = 0
    for turn in range(_MOST_TURNS):
        cancellation = kind(turn)
        yield cancellation
        misses += not cancellation.is_reached
        if misses == _MISSES:
            return


def cancellations() -> Iterator[Cancellation]:
    """As `at_each_turn`. Where the call outlasts one cancellation, also yields repeated ones."""
    for once in at_each_turn():
        yield once
        if once.cleanup_turns:
            # Consecutive turns tend to share a cleanup, so each interrupts it at another point.
            delay = 1 + once.turn % once.cleanup_turns
            yield _Twice(once.turn, once.turn + delay)
            yield _Persistent(once.turn)
