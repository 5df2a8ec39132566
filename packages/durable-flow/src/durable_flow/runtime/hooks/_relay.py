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
        """Returns the `Obstacle` for a wait inside a block whose cleanup a suspension would run."""
        reason = f"a `finally`, `with` or `except` is around the wait at {line}"
        return cls(reason, f"Move the wait out of it, {alternative}")


type FindObstacle = Callable[[Callable[[], str | None]], Obstacle | None]
"""Returns why a workflow cannot be cached, if so.

Its argument is a function that finds the line at which ending the pass would run workflow code.
"""


class Relay(Protocol):
    """Connects a pass with the thread that runs its workflow function."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The application's event loop, whose callbacks and timers no replay repeats."""
        ...

    # These methods are called in the workflow function's thread.

    def take(
        self, key: str, effect: object, args: tuple[object, ...], returns: Parser[object] | None
    ) -> Finished[object] | None:
        """Returns a step's recorded result without leaving the thread, or `None` if it cannot."""
        ...

    def note_caller(self) -> None:
        """Notes whether the thread's next call is in an `except` or a cleanup.

        The function that asks for that call has to call this directly.
        """

    # These methods are called in the workflow's task.

    def new_wakeup(self) -> asyncio.Future[None]:
        """Returns a future for the thread to resolve. The pass does not suspend meanwhile."""
        ...

    def catch_up(self) -> None:
        """Notes that the thread has asked for a call, or has ended."""

    def prepare(self) -> None:
        """Notes that the thread is about to go on."""

    def close(self) -> None:
        """Notes that the task no longer waits for the thread."""
