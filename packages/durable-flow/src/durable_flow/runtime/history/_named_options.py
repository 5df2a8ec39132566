"""How a message with `start=` stores the start options that its sender has given.

The store applies the options only if the message starts a run immediately. Otherwise the worker
reads them from the message later. Without options nothing is added. [RUN-SEND-OPTIONS]
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import cast

from durable_core import keys
from durable_core.contract import Start
from durable_core.engines.records import History
from durable_flow.runtime.history.starts import StartNote, StartOptions, start_note

_OPTIONS = "options"


def with_options(
    message: dict[str, object], start: Start, given: StartOptions
) -> dict[str, object]:
    """Returns a wrapped message with those options of its start that were given."""
    options = _options_of_note(start_note({keys.STARTED: start.note}))
    options |= {"queue": start.queue, "tags": dict(start.tags)}
    named = {name: value for name, value in options.items() if given.get(name) is not None}
    return {**message, _OPTIONS: named} if named else message


def options_at(records: History, call: str) -> Mapping[str, object]:
    """Returns the options that a message with `start=` has named."""
    # The cast holds because `with_options` wrote the options.
    message = cast("Mapping[str, Mapping[str, object]]", records[call])
    return message.get(_OPTIONS, {})


def end_of_delay(named: Mapping[str, object], sent: datetime) -> datetime:
    """Returns when a run begins for a message with these options, which was stored at `sent`."""
    delay = named.get("delay", 0)
    if isinstance(delay, str):
        return datetime.fromisoformat(delay)
    # `with_options` stores a duration as seconds.
    return sent + timedelta(seconds=cast("float", delay))


def _options_of_note(note: StartNote) -> dict[str, object]:
    """Returns the delay and the priority of a start, in the form that a message has."""
    delay = note.delay.total_seconds() if note.begins is None else note.begins.isoformat()
    return {"delay": delay, "ahead": note.ahead.total_seconds()}
