"""The options of a start, and the record in which a workflow keeps the options.

A start stores the input under the key `input`, and the options that the engine needs under
`life:start`. `durable_flow.runtime.client._start` sends the start to the store.

[RUN-START-OPTIONS] A workflow keeps the options of the first start, also across `Again`. Invalid
    options, and options that the store cannot honour, are refused before anything is written. A
    repeated `start` with `ahead` moves a workflow waiting in the queue, and ends no delay.
[RUN-START-AHEAD] A child has the priority of its parent.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import TypedDict

from durable_core import keys
from durable_core.contract import Value
from durable_core.engines.values import is_dict
from durable_flow.runtime.history import History
from durable_flow.runtime.history.tags import TagValue

__all__ = [
    "StartNote",
    "StartOptions",
    "start_note",
]


_ZERO = timedelta(0)


class StartOptions(TypedDict, total=False):
    """How a workflow is started: see `durable_flow.runtime.start`."""

    delay: timedelta | datetime | None
    """When the workflow begins: a time, or how long after the start."""
    deadline: timedelta | datetime | None
    """When the workflow is cancelled: a time, or how long after the delay."""
    queue: str | None
    """The queue whose workers run the workflow."""
    tags: Mapping[str, TagValue] | None
    """Names and values by which `workflows` finds the workflow."""
    ahead: timedelta
    """The priority of the workflow and of its children."""


class StartNote(Value):
    """The options that the engine needs after the start: the value of `life:start`.

    Attributes:
        delay: As in `StartOptions`.
        deadline: As in `StartOptions`.
        ahead: As in `StartOptions`.
        by_message: Whether `send` or `ask` has started the workflow.
        begins: A delay that was given as a moment. `delay` is then the remainder of the delay, for
            releases that read nothing else.
    """

    delay: timedelta = _ZERO
    deadline: timedelta | datetime | None = None
    ahead: timedelta = _ZERO
    by_message: bool = False
    begins: datetime | None = None

    def as_record(self) -> dict[str, object] | None:
        """Returns the value to record, or `None` if there is nothing to note."""
        record: dict[str, object] = {}
        if self.delay:
            record["delay"] = self.delay.total_seconds()
        if self.begins is not None:
            record["begins"] = self.begins.isoformat()
        if isinstance(self.deadline, timedelta):
            record["deadline"] = self.deadline.total_seconds()
        elif self.deadline is not None:
            record["deadline"] = self.deadline.isoformat()
        if self.ahead:
            record["ahead"] = self.ahead.total_seconds()
        if self.by_message:
            record["by_message"] = True
        return record or None

    def begins_after(self, started: datetime) -> datetime:
        """Returns when the delay of a workflow that was started at that time ends."""
        return started + self.delay if self.begins is None else max(started, self.begins)

    def deadline_after(self, started: datetime) -> datetime | None:
        """Returns when a workflow that was started at that time is cancelled, if ever."""
        if isinstance(self.deadline, timedelta):
            return self.begins_after(started) + self.deadline
        return self.deadline


_NO_OPTIONS = StartNote()


def start_note(records: History) -> StartNote:
    """Returns the options that a workflow was started with."""
    if keys.STARTED not in records or not is_dict(record := records[keys.STARTED]):
        return _NO_OPTIONS
    deadline = record.get("deadline")
    begins = record.get("begins")
    return StartNote(
        _duration(record.get("delay")),
        datetime.fromisoformat(deadline)
        if isinstance(deadline, str)
        else _duration(deadline) or None,
        _duration(record.get("ahead")),
        bool(record.get("by_message")),
        datetime.fromisoformat(begins) if isinstance(begins, str) else None,
    )


def _duration(seconds: object) -> timedelta:
    return timedelta(seconds=seconds) if isinstance(seconds, int | float) else _ZERO
