"""The wait hook: a call that waits for something in the store, and records what it finds."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from datetime import datetime
from typing import Protocol

from durable_core.contract import Value, Wait

__all__ = ["Found", "Pause", "Waits"]


class Pause(Value):
    """What the `look` function of `Waits.call` returns if the wait is not over yet.

    Attributes:
        wait: What `status` shows, under the name of the call. The next look is at its `due`. Its
            kind is "time", or "value" if a test tool is to supply the result.
        record: A key of the workflow's own records. The next look is earlier if that record
            arrives.
    """

    wait: Wait
    record: str | None = None


class Found(Value):
    """What the `look` function of `Waits.call` returns once it has the result of the call.

    Attributes:
        value: What to record, and to return.
        cause: The record that has arrived, or the deadline that has passed. Of several waits that
            can end, the one with the earliest cause ends first.
    """

    value: object
    cause: str | datetime | None = None


class Waits(Protocol):
    """Makes the waiting calls of a library in one pass."""

    async def call(
        self, key: str, look: Callable[[], Awaitable[Found | Pause]], /, *, other: str = ""
    ) -> object:
        """Waits until a look finds a value, and returns it as it is recorded.

        A replay returns the record without a look. Until there is one, each pass looks when it
        comes to the call, and again after each pause, which may end early. So a look keeps what has
        to last, such as a deadline, in a marker. It must not make calls of the run.

        Args:
            key: A name that is unique within the workflow.
            look: Checks once whether the wait is over. If it raises, the pass fails and the worker
                retries it. The workflow cannot catch that exception, since it has no record.
                Only `Misconfigured` and `NotParsed` reach the workflow.
            other: The workflow whose end the call waits for, if any. The value then counts as a
                copy of its result, to which the size limit does not apply again.

        Raises:
            Cancelled: The workflow was cancelled during the wait, even in a cleanup.
            Misconfigured: A pause would never end, or ten in a row were over before their looks.
        """
        ...

    @property
    def is_isolated(self) -> bool:
        """Whether the store lacks all other workflows, as under `crash_everywhere`."""
        ...

    def parsing(self, result: object, /) -> AbstractContextManager[None]:
        """Returns a block in which to parse the stored result of another workflow.

        If the parser refuses it because a part would be lost, the pass fails. The workflow cannot
        catch that `NotParsed`, and so cannot take it for a failure of the other workflow.
        """
        ...
