"""Special case: the end of a revived child leaves no record in its parent.

    await asyncio.gather(run.child("ship", ...), run.step("pack", pack))  # after `revive`

The parent has the record of the first end already, and so has to ask for the child's result.
Test: `test_the_end_of_a_revived_child_is_heard_beside_a_step`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from contextvars import Context
from typing import Protocol

from durable_core import keys


class _Parent(Protocol):
    """The `Listening` of the pass that waits."""

    @property
    def is_waiting(self) -> bool: ...
    def wake_with_news(self) -> None: ...


class RevivedChild:
    """Polls for the end of one revived child. `Watch` schedules it like a pass."""

    # This is always true. When the wait ends, the object is removed from the watch instead.
    is_listening: bool = True
    must_poll: bool = False
    is_cancellable: bool = False

    def __init__(
        self, parent: _Parent, child: str, result: Callable[[], Awaitable[object]], context: Context
    ) -> None:
        self._parent = parent
        self._child = child
        self._result = result
        self._context = context
        self.poll: asyncio.Task[None] | None = None
        self.has_ended: bool = False

    @property
    def is_waiting(self) -> bool:
        """Whether the child's end would end the wait."""
        return self._parent.is_waiting

    def signs(self) -> Iterator[tuple[str, str]]:
        """Yields the child's id, and the key of the record that it has once it has finished."""
        if self.is_waiting:
            yield self._child, keys.OUTCOME

    def poll_soon(self) -> None:
        """Begins a poll, unless one is in flight."""
        if self.is_waiting and (self.poll is None or self.poll.done()):
            self.poll = asyncio.Task(self._hear_quietly(), context=self._context)

    async def ask(self) -> None:
        """Notes whether the child has ended."""
        if await self._result() is not None:
            self.has_ended = True

    async def _hear_quietly(self) -> None:
        with suppress(Exception):  # the heartbeat reports an outage
            await self.ask()
            self._parent.wake_with_news()
