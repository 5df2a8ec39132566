"""The scope hook: all that flow's sagas know of the engine."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable
from contextlib import AbstractContextManager
from typing import NoReturn, Protocol, TypeVar

from durable_core.contract import T
from durable_core.errors import Cancelled

L = TypeVar("L", bound="ScopeListener")

TIMED_OUT = {"timed out:": True}
"""As the default of `run.awaiting`, it is stored whatever the type, and raises `TimeoutError`."""


class Stopped(BaseException):
    """Ends a branch of a saga that is being undone. `except Exception` does not catch it."""

    def __init__(self, workflow: str, key: str) -> None:
        super().__init__(f"{key!r} of workflow {workflow!r} is stopped, because its saga is undone")


class Scope(Protocol):
    """The calls and tasks of one block. Flow sets the attributes, and the engine obeys them.

    Attributes:
        is_finished: No cancellation ends its calls, and `is_stopping` ends only open-ended waits.
        is_stopping: Once its running steps have ended, its other calls raise `Stopped`, except in
            cleanups. Tasks that are left without a call are then cancelled.
        decision: The key of the record before which it has stopped. No call begins any more.
        stopped: The calls that have raised `Stopped` before that record.
        errors: The exceptions with which its tasks have ended while it was stopping.
        drained: Gets its result when the stopping scope has no call and no task.
    """

    is_finished: bool
    is_stopping: bool
    decision: str | None
    stopped: Collection[str]
    errors: list[BaseException]
    drained: asyncio.Future[None] | None

    def leave(self) -> None:
        """Takes the calling task, which has entered the scope, out of it."""


class ScopeListener(Protocol):
    """Hears what happens in one replay. The first two methods run in the task of the call."""

    def note_call(self, key: str, /, *, has_ended: bool) -> None:
        """Notes a call, inside a scope or not. `has_ended` is whether its ending is recorded."""

    def note_error(self, key: str, error: BaseException, /) -> None:
        """Notes that a call raises an exception."""

    def take_markers(self, *, is_waiting: bool) -> Iterable[str]:
        """Returns keys to record before the workflow's next effect or pause."""
        ...

    async def before_end(self, error: BaseException | None, /, *, is_cancelled: bool) -> None:
        """Runs when the function has ended, and may make calls or raise another exception.

        `is_cancelled` is whether it has failed where no call could raise a stored cancellation.
        """


class Scopes(Protocol):
    """The scopes of one replay."""

    def listener(self, create: Callable[[], L], /) -> L:
        """Returns the listener, which the first call creates."""
        ...

    @property
    def path(self) -> str:
        """The place of the calling task among the workflow's, such as `/watch#2/poll#1`."""
        ...

    @property
    def group_error(self) -> BaseException | None:
        """The exception for which a `TaskGroup` has cancelled the calling task, if one has."""
        ...

    def calls_ahead(self) -> list[str]:
        """Returns the recorded steps and children that lie ahead of the replay."""
        ...

    async def enter(self) -> Scope:
        """Opens a scope around the further calls and tasks of the calling task."""
        ...

    def close(self, scope: Scope, /) -> None:
        """Ends a scope that has no need to stop any more."""

    def sparing(self, *, is_insisted: bool) -> AbstractContextManager[None]:
        """Returns a block whose calls no scope stops. If `is_insisted`, no cancellation does."""
        ...

    async def mark(self, key: str, value: Callable[[], object], /) -> None:
        """Makes a call that looks for a cancellation, even in `except`, and records a value."""

    def outside(self, request: Coroutine[object, object, T], /) -> Awaitable[T]:
        """Asks the store from the workflow function, which stands still meanwhile."""
        ...

    def cancellation_at(self, scope: Scope, /) -> Cancelled | None:
        """Returns what a step in the place of a scope would raise for a cancellation."""
        ...

    def note_told(self) -> None:
        """Notes that the calling task raises a `Cancelled` that another task has got."""

    def refuse(self, error: Exception, /) -> NoReturn:
        """Fails the pass, whatever the workflow catches."""
        ...
