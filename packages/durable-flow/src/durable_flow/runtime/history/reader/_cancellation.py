"""A cancellation, as a history shows it."""

from itertools import takewhile

from durable_core import keys
from durable_core.engines.records import History
from durable_flow.runtime.history._cancellation import (
    cancellation_point,
    cancellation_warnings,
    is_cancellation_pending,
)
from durable_flow.runtime.history.reader._events import read_event


class Cancellation:
    """How far the cancellation of a workflow has come, if there is one."""

    __slots__ = ("_records",)

    def __init__(self, records: History) -> None:
        self._records = records

    @property
    def is_requested(self) -> bool:
        """Whether somebody has cancelled the workflow."""
        return keys.CANCEL in self._records

    @property
    def is_pending(self) -> bool:
        """Whether the cancellation is requested, and no call is chosen yet to raise `Cancelled`."""
        return is_cancellation_pending(self._records)

    @property
    def key(self) -> str | None:
        """The key of the record that says which call raises `Cancelled`, once one is chosen."""
        return keys.CANCELLED if keys.CANCELLED in self._records else None

    @property
    def call(self) -> str | None:
        """The name of the call chosen to raise `Cancelled`. A shield delays the exception."""
        point = cancellation_point(self._records)
        return None if point is None else point.call

    @property
    def earlier_calls(self) -> set[str]:
        """The calls that have a record from before the request. This reads the whole history."""
        earlier = takewhile(keys.CANCEL.__ne__, self._records)
        events = (read_event(self._records, key, ()) for key in earlier)
        return {event.call for event in events if event is not None}

    @property
    def warnings(self) -> list[str]:
        """A sentence for each sign that the cancellation has left work undone."""
        return cancellation_warnings(self._records)

    @property
    def went_on(self) -> dict[str, str]:
        """The calls that began after the workflow swallowed `Cancelled`, by their source lines."""
        markers = (key for key in self._records if key.startswith(keys.WENT_ON))
        return {str(self._records[key]): key.removeprefix(keys.WENT_ON) for key in markers}
