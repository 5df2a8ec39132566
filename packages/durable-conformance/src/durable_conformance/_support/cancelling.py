"""Cancels a call at each "turn" of the event loop, which here means one iteration of it.

The loop's turns are counted, and not the caller's suspensions: a caller may suspend only once, to
await a task of the store that makes many requests.
"""

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterator, Sequence

from durable_conformance._support.expect import holds
from durable_conformance._support.loop_turns import between_turns, let_brief_tasks_end

type _Call = Callable[[], Awaitable[object]]

_MOST_TURNS = 400  # the most turns tried of one call, since a call that polls has no limit
# A series ends after this many cancellations have come too late. One is not enough, because an
# early reply makes a call some turns shorter.
_MISSES = 2


class Cancellation:
    """Cancels one call once, at an iteration (`turn`) of the event loop, counted from zero."""

    def __init__(self, turn: int) -> None:
        self.turn = turn
        self._turns_seen = 0

    def __str__(self) -> str:
        return f"cancelled at turn {self.turn} of the event loop"

    @property
    def is_reached(self) -> bool:
        """Whether the call was still running when it was to be cancelled."""
        return self._turns_seen > self.turn

    @property
    def cleanup_turns(self) -> int:
        """For how many event loop iterations the call ran on after its cancellation."""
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
        """Starts calls together, and cancels the one at `position`. The others must return."""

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
    """Cancels a call twice, as a timeout followed by a shutdown does."""

    def __init__(self, turn: int, second_turn: int) -> None:
        super().__init__(turn)
        self._second_turn = second_turn

    def __str__(self) -> str:
        return f"cancelled at turns {self.turn} and {self._second_turn} of the event loop"

    def _strike(self, task: asyncio.Task[None], turn: int) -> None:
        if turn in (self.turn, self._second_turn):
            task.cancel()


class _Persistent(Cancellation):
    """Cancels a call again at every later turn, as a cancel scope of anyio does."""

    def __str__(self) -> str:
        return f"cancelled at every turn of the event loop from turn {self.turn} on"

    def _strike(self, task: asyncio.Task[None], turn: int) -> None:
        if turn >= self.turn:
            task.cancel()


def at_each_turn(kind: type[Cancellation] = Cancellation) -> Iterator[Cancellation]:
    """Yields a cancellation for each turn of a call. Use each before asking for the next."""
    misses = 0
    for turn in range(_MOST_TURNS):
        cancellation = kind(turn)
        yield cancellation
        misses += not cancellation.is_reached
        if misses == _MISSES:
            return


def cancellations() -> Iterator[Cancellation]:
    """Like `at_each_turn`, and adds repeated cancellations if the call outlasts the first."""
    for once in at_each_turn():
        yield once
        if once.cleanup_turns:
            # Consecutive turns tend to share a cleanup, so each interrupts it at another point.
            delay = 1 + once.turn % once.cleanup_turns
            yield _Twice(once.turn, once.turn + delay)
            yield _Persistent(once.turn)
