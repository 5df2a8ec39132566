"""The backoffs of a failing workflow that is woken early. [RUN-WORK-ARRIVAL] [RUN-START-REPEAT]

| Key | Value | Written by |
| --- | --- | --- |
| `life:backoff:<n>` | a `Backoff` | the worker, before it acknowledges a failure |
| `life:backoff:repeated` | `None` | a start, signal or answer that may wake it without a record |
| `life:backoff:throttle:<n>` | a `Throttle`; `None` voids it | the worker, at the same point |
| `life:backoff:postponed:<n>` | `None` | the worker, if a wakeup waits out that `Throttle` |
| `life:backoff:woken:<n>` | `None` | an operator's `retry` or `wake`, after so many records |

The notes of `durable_core.history._traces` share the prefix. A fork copies none of them.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime

from durable_core.contract import Value
from durable_core.engines.records import BACKOFF, History, count_numbered
from durable_core.engines.values import is_dict, is_list
from durable_core.errors import NotParsed

REPEATED = f"{BACKOFF}repeated"
WOKEN = f"{BACKOFF}woken:"
_THROTTLE = f"{BACKOFF}throttle:"


class Backoff(Value):
    """The wait before a failing workflow's next attempt.

    Attributes:
        failures: How many attempts have failed.
        due: When the next attempt is due.
        values: How many signals, messages and other values were recorded when the pass began.
    """

    failures: int
    due: datetime
    values: int

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under a `backoff_key`."""
        return {"failures": self.failures, "due": self.due.isoformat(), "values": self.values}


def backoff_key(number: int) -> str:
    """Returns the key of a `Backoff`. The numbers begin at 1."""
    return f"{BACKOFF}{number}"


def count_backoffs(records: History) -> int:
    """Returns how many backoffs were noted."""
    return count_numbered(records, BACKOFF)


def last_backoff(records: History) -> Backoff | None:
    """Returns the last `Backoff`, or `None`. A damaged one is ignored, since none is essential."""
    if count := count_backoffs(records):
        with suppress(NotParsed, ValueError):
            match records[backoff_key(count)]:
                case {"failures": int(failures), "due": str(due), "values": int(values)}:
                    return Backoff(failures, datetime.fromisoformat(due), values)
                case _:
                    pass
    return None


class Throttle(Value):
    """A failed pass, with the data to decide whether an early wakeup has to wait for the backoff.

    Attributes:
        failures: How many failures in a row have used up an attempt.
        early_passes: How many of those failed passes began during a backoff.
        failed_at: When the pass failed.
        due: When the backoff ends.
        loaded: How many records there were when the pass began.
        open_waits: The names of the waits that had no signal. Empty until wakeups have to wait.
    """

    failures: int
    early_passes: int
    failed_at: datetime
    due: datetime
    loaded: int
    open_waits: tuple[str, ...]

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_throttle_key`."""
        return {
            "failures": self.failures,
            "early": self.early_passes,
            "at": self.failed_at.isoformat(),
            "due": self.due.isoformat(),
            "loaded": self.loaded,
            "waits": list(self.open_waits),
        }


def next_throttle_key(records: History) -> str:
    """Returns the key for the next `Throttle`."""
    return f"{_THROTTLE}{count_numbered(records, _THROTTLE) + 1}"


def last_throttle(records: History) -> Throttle | None:
    """Returns the last `Throttle`, unless it is void or damaged."""
    if count := count_numbered(records, _THROTTLE):
        with suppress(NotParsed, ValueError):
            return _read_throttle(records[f"{_THROTTLE}{count}"])
    return None


def _read_throttle(record: object) -> Throttle | None:
    waits = record.get("waits") if is_dict(record) else None
    match record:
        case {
            "failures": int(failures),
            "early": int(early),
            "at": str(at),
            "due": str(due),
            "loaded": int(loaded),
        } if is_list(waits):
            times = datetime.fromisoformat(at), datetime.fromisoformat(due)
            return Throttle(failures, early, *times, loaded, tuple(map(str, waits)))
        case _:
            return None


def postponed_key(records: History) -> str:
    """Returns the key that says that a wakeup has waited until the last `Throttle` was due."""
    return f"{BACKOFF}postponed:{count_numbered(records, _THROTTLE)}"


def wake_request_key(records: Mapping[str, object], *, replay: bool = False) -> str | None:
    """Returns a new key whose record asks for a pass now, although the workflow is in a backoff.

    Returns `None` if the workflow has no `Throttle`, so that any wakeup gets a pass. With `replay`
    it always returns a key, since a worker replays a cached workflow only if that has a new record.
    """
    is_needed = replay or last_throttle(records) is not None
    return f"{WOKEN}{len(records)}" if is_needed else None
