"""The part of the turn hook for a workflow function that runs in a thread.

The thread and the workflow's task take turns: the thread asks for a call, and the task makes it.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, Protocol, Self

from durable_core.contract import Finished
from durable_core.parsing import Parser


class Ended(asyncio.CancelledError):
    """Ends, quietly, a task that still uses the run of a pass that is over. [RUN-CLOSED]"""


class Obstacle(NamedTuple):
    """Why the cache does not keep a workflow, and what to do about that, for the log."""

    reason: str
    remedy: str

    @classmethod
    def around(cls, line: str, alternative: str) -> Self:
        """Returns the obstacle of a wait at which a suspension would run code."""
        reason = f"a `finally`, `with` or `except` is around the wait at {line}"
        return cls(reason, f"Move the wait out of it, {alternative}")


type FindObstacle = Callable[[Callable[[], str | None]], Obstacle | None]
"""Gets a search for the line at which the end of the pass would run code of the workflow."""


class Relay(Protocol):
    """What a pass has to know of such a thread."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The application's event loop, whose callbacks and timers no replay repeats."""
        ...

    # In the thread

    def take(
        self, key: str, effect: object, args: tuple[object, ...], returns: Parser[object] | None
    ) -> Finished[object] | None:
        """Replays a step without a switch of threads, or returns `None` to leave it to the run."""
        ...

    def note_caller(self) -> None:
        """Notes the blocks around a call. It is called by the function that asks for that call."""

    # In the task

    def new_wakeup(self) -> asyncio.Future[None]:
        """Returns a future of `loop`. The workflow stands still while the task awaits it."""
        ...

    def catch_up(self) -> None:
        """Notes that the thread has asked for a call, or has ended."""

    def prepare(self) -> None:
        """Notes that the thread is about to go on."""

    def close(self) -> None:
        """Notes that the task no longer waits for the thread."""
