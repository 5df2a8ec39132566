"""Fewer reads of records, results and streams."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from datetime import timedelta
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import Failed, Finished, Start


@runtime_checkable
class Excerpts(Protocol):
    """A checkpointer that reads some records without the others. Optional.

    Without this protocol, a signal that comes before the wait makes the sender load the whole
    history, and each request of an entity loads all waiting messages of its key.
    """

    async def excerpt(
        self,
        workflow: str,
        keys: Sequence[str],
        /,
        *,
        mentioning: Sequence[str] = (),
        last: int = 0,
    ) -> dict[str, object]:
        """Returns some records of the workflow, decoded.

        [CKP-EXCERPT] The excerpt MUST be a part of what one `load` would return, in that order. The
            excerpt MUST have the records under `keys`, the `last` highest entries of the inbox, and
            each entry in whose value a string or a key equals a text of `mentioning`. All of
            it MUST be read at one instant, whatever is written during the call.

        Reason for CKP-EXCERPT: Whoever waits for an entity's reply reads several keys. With a later
        record and without an earlier one, a request that has succeeded looks cancelled.

        [CKP-EXCERPT-COST] Other records MUST be neither returned nor read, except that a search may
            read the inbox. A search may return every entry whose encoding has one of
            `codec.Coding.spellings`.

        Raises: `NotParsed` when a stored value cannot be decoded.
        """
        ...


@runtime_checkable
class ValueSearch(Protocol):
    """A checkpointer that searches one record of many workflows for a text. Optional.

    Without this protocol, `Workflow.runs` loads the result of each finished workflow, to tell a
    success from a cancellation. Only a method of the checkpointer's class counts.
    """

    async def mentioning(self, key: str, text: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Returns the given workflows whose record under a key may have a text, in any order.

        [CKP-MENTIONING] The result MUST have each workflow in whose record a string or a key equals
            the text. Another workflow may be returned only if the encoding of its record has the
            text's `codec.Coding.spellings`.
        """
        ...


class Watcher(Protocol):
    """The methods with which a caller waits for a result. Every `Durable` has these."""

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended, or `None`."""
        ...

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns when the result may have changed, or after `wait`."""
        ...


class Watchable(Protocol):
    """A store that saves reads for a caller who waits for a result. Optional.

    Without this protocol, the caller uses the store's own `result` and `watch`, and each call has
    to read. Only a method of the store's class counts, so a wrapper still gets the calls of
    `result`.
    """

    def watching(self, workflow: str, /) -> AbstractContextManager[Watcher]:
        """Returns a block that yields a watcher for one caller.

        [DUR-WATCHING] The watcher's `watch` MUST return for an end that its last `result` has not
            seen. `result` may return any outcome that the workflow had at some moment inside the
            block, and no other.
        """
        ...


class StreamEnd(Protocol):
    """A checkpointer that finds the end of a stream. Optional.

    Without this protocol, `last_told` reads the whole stream.
    """

    async def last_number(self, workflow: str, /) -> int:
        """Returns the number of the last entry of a workflow's stream.

        [STR-END] The result MUST be the number that the latest `publish` has returned, also after a
            restart and after the workflow's end, and zero while the stream has no entry.
        """
        ...


@runtime_checkable
class StartReporter(Protocol):
    """A `Starter` that tells a start from a repeat, also if the inputs are equal. Optional.

    Without this protocol, `delay` of a job with a key reads the job's state after each start. Only
    a method of the store's class counts, so a wrapper still gets the calls of `start_many`.
    """

    async def start_if_new(self, start: Start, /) -> bool:
        """Is `start_many` for one workflow, and returns whether that had no input before.

        [STA-NEW] `start_if_new` MUST return true only if this call has stored the input, so for one
            of several concurrent calls, and false for a repeat, also with an equal input. After a
            lost reply the call may return false for a workflow that the same call has started.
        """
        ...
