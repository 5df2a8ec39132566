"""A whole history, as calls."""

from collections.abc import Iterator
from functools import cached_property

from durable_core.engines.records import History
from durable_flow.runtime.history._engine_mark import has_later_engines_mark
from durable_flow.runtime.history._order import has_order
from durable_flow.runtime.history._records import format_1_keys
from durable_flow.runtime.history.reader._call import RecordedCall
from durable_flow.runtime.history.reader._cancellation import Cancellation
from durable_flow.runtime.history.reader._events import Event, read_event, shows_path


class Reader:
    """Reads the records of one workflow.

    Ask `is_of_later_release` first: the other members do not refuse such a history.

    Args:
        records: The result of `checkpointer.load`, or a pass's `Notes`.
    """

    def __init__(self, records: History) -> None:
        self._records = records

    def call(self, name: str) -> RecordedCall:
        """Returns what is recorded about a name, which may be nothing."""
        return RecordedCall(self._records, name)

    def calls(self) -> list[RecordedCall]:
        """Returns the calls that have an event, in the order of their first ones."""
        names = dict.fromkeys(event.call for event in self.events())
        return [self.call(name) for name in names]

    def event(self, key: str) -> Event | None:
        """Returns what a record says about a call, or `None` if it is about something else."""
        return read_event(self._records, key, self._of_format_1)

    def events(self) -> Iterator[Event]:
        """Yields the events of all calls, in the order in which they were stored."""
        return filter(None, map(self.event, self._records))

    def value_of(self, event: Event) -> object:
        """Returns the stored form of what a call has `"returned"`, or with which it `"failed"`.

        For a read, that is the key of its last message, or `None` if it has found none.
        """
        return self._records[event.key]

    def path(self) -> list[str]:
        """Returns the keys that show what the workflow did. A crash must never change this list."""
        return [key for key in self._records if shows_path(self._records, key)]

    @property
    def cancellation(self) -> Cancellation:
        """Whether the workflow is cancelled, and which call raises `Cancelled`."""
        return Cancellation(self._records)

    @property
    def is_parallel(self) -> bool:
        """Whether the history has a recorded order of events, as after `gather` or a timer."""
        return has_order(self._records)

    @property
    def is_of_later_release(self) -> bool:
        """Whether a later release has written records that this one would misread.

        The other answers may then be wrong or incomplete.
        """
        return has_later_engines_mark(self._records)

    @cached_property
    def _of_format_1(self) -> frozenset[str]:
        return format_1_keys(self._records)
