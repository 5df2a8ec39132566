"""The `began:` markers, which count lost workers and crashes.

A marker is valid only until a pass records something else.
"""

from collections.abc import Iterator

from durable_core import keys
from durable_core.contract import Value
from durable_core.history._formats import BACKOFF, History

# Records that arrive from outside, or only note an order or a time: they show no progress.
NO_PROGRESS = (keys.INBOX, keys.CANCEL, keys.ENDED, keys.ORDER, BACKOFF)


class CrashCount(Value):
    """The note that a pass writes before running a workflow whose lease keeps expiring."""

    lapses: int
    """The delivery's count of lease expiries at that time."""
    crashes: int
    """How many passes in a row had ended with their process."""

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `began_key`."""
        return {"lapses": self.lapses, "crashes": self.crashes}


def began_key(token: int) -> str:
    """Returns the key of the marker at the start of a pass. `None` there voids earlier markers."""
    return f"{keys.BEGAN}{token}"


def crash_count(records: History) -> CrashCount | None:
    """Returns the last crash count, or `None` if the workflow has made progress since."""
    for marker in _valid_markers(records):
        match marker:
            case {"lapses": int(lapses), "crashes": int(crashes)}:
                return CrashCount(lapses, crashes)
            case {"outdated": True}:
                continue
            case _:
                break
    return None


def requeue_record(lapses: int, *, is_outdated: bool = False) -> dict[str, object]:
    """Returns the marker of a pass that is requeued with its count of lease expiries.

    It voids the crash count, unless the pass has ended with `ReplayOutdated`: that may happen in
    each new process, before the step that kills it.
    """
    return {"requeued": lapses, "outdated": True} if is_outdated else {"requeued": lapses}


def loss_record(records: History, lapses: int) -> dict[str, object]:
    """Returns the marker for a lost worker. It copies the last crash count to keep it valid."""
    last = crash_count(records)
    count = {} if last is None else last.as_record()
    return count | {"lost": lapses}


def unnoted_losses(records: History, lapses: int) -> int:
    """Returns how many of a delivery's lease expiries no marker counts yet. Each is a lost worker.

    The store's count, `lapses`, starts over whenever a worker acknowledges the workflow, unless it
    requeues it.
    """
    for key in reversed([key for key in records if key.startswith(keys.BEGAN)]):
        match records[key]:
            case {"requeued": int(noted)}:
                return lapses - noted if noted <= lapses else lapses
            case {"lost": int(noted)} | {"lapses": int(noted)}:
                return lapses - noted if noted < lapses else lapses
            case _:
                pass
    return lapses


def last_marker(records: History) -> object:
    """Returns the last `began:` record, or `None` if a pass has recorded something else since."""
    return next(_valid_markers(records), None)


def _valid_markers(records: History) -> Iterator[object]:
    for key in reversed(list(records)):
        if key.startswith(keys.BEGAN):
            yield records[key]
        elif not key.startswith(NO_PROGRESS):
            break
