"""The `History` type, the checkpoints of steps, and the `began:` markers that passes write.

A fork copies neither checkpoints nor these markers.
"""

from collections.abc import Callable, Iterable
from itertools import takewhile

from durable_core import keys
from durable_core.engines.records import NO_PROGRESS, History, count_numbered, last_marker
from durable_core.engines.records import CrashCount as CrashCount
from durable_core.engines.records import began_key as began_key
from durable_core.engines.records import crash_count as crash_count
from durable_core.engines.records import requeue_record as requeue_record
from durable_core.engines.records import unnoted_losses as unnoted_losses

RUNNING_STEP = "running"
"""The `type` of a `Wait` that stands for a running step. `due` is when the step began."""
OVERDUE_STEP = "overdue"
"""The `type` of a `Wait` for a step that runs past `timeout`. `due` is the pass's start."""

MOST_WAITS = 20
"""How many waits a workflow's status has to list. Beyond that, only waits for values must be."""

LIBRARY = "life:library:"  # prefix of the note hook's markers, which the engine never reads

# Keys of signals that the engine reads, not the workflow: see `waiters`, `_calls` and `_context`.
CANCEL_MARK = "durable:cancel"
LAST_END = "durable:end"
NEXT_CONTEXT = "durable:context"
FOR_ENGINE = (keys.WAITER, CANCEL_MARK, LAST_END, NEXT_CONTEXT)


def without_backlog(records: History) -> Iterable[str]:
    """Returns the keys in order, for a search that does not need unread messages.

    If `records` are those of a running pass, this leaves out the messages that earlier iterations
    have left unread.
    """
    shorter: Callable[[], Iterable[str]] | None = getattr(records, "without_backlog", None)
    return records if shorter is None else shorter()


def has_begun_again(records: History) -> bool:
    """Returns whether this workflow id has had an earlier run or iteration, as after `Again`."""
    if keys.LIFE not in records:
        return False
    life = records[keys.LIFE]
    # A negative number is the id of a first run that a message created: see `keys.first_life`.
    return not (isinstance(life, int) and life < 0)


def format_1_keys(records: History) -> frozenset[str]:
    """Returns the keys that were migrated from data format 1, which reserved fewer prefixes."""
    if keys.FORMAT not in records:
        return frozenset()
    return frozenset(takewhile(keys.FORMAT.__ne__, records))


# The progress of a step [RUN-CHECKPOINT]


def checkpoint_key(step: str, position: int) -> str:
    """Returns the key of a step's checkpoint. `position` counts from 1, over all attempts."""
    return f"{keys.CHECKPOINT}{position}:{step}"


def checkpoint_count(records: History, step: str) -> int:
    """Returns how many checkpoints of a step are stored."""
    return count_numbered(records, keys.CHECKPOINT, f":{step}")


# The `began:` markers of passes. A marker is valid only until a pass records something else.


def requeue_key(token: int) -> str:
    """Returns the key that marks a pass which is requeued with its count of lease expiries."""
    return f"{keys.BEGAN}{token}, requeued"


def is_pass_marker(key: str) -> bool:
    """Returns whether a key is that of a marker of a pass."""
    return key.startswith(keys.BEGAN)


def most_lapses(records: History) -> int:
    """Returns the longest series of lease expiries that a crash count has noted."""
    counts = (crash_count({key: records[key]}) for key in filter(is_pass_marker, records))
    return max((count.lapses for count in counts if count is not None), default=0)


def noted_losses(records: History) -> dict[str, int]:
    """Returns how many lost workers each marker was the first to note, by the marker's key."""
    losses: dict[str, int] = {}
    previous: dict[str, object] = {}  # the only marker that `unnoted_losses` needs
    for key in filter(is_pass_marker, records):
        match records[key]:
            case {"lost": int(lapses)} | {"lapses": int(lapses)}:
                losses[key] = unnoted_losses(previous, lapses)
                previous = {key: records[key]}
            case {"requeued": int()}:
                previous = {key: records[key]}
            case _:
                pass
    return losses


def failure_report_key(token: int) -> str:
    """Returns the key of the marker that a child writes before reporting a failure."""
    return f"{keys.BEGAN}{token}, ended"


def is_failure_report(key: str) -> bool:
    """Returns whether a key is a `failure_report_key`."""
    return key.startswith(keys.BEGAN) and key.endswith(", ended")


def last_failure_id(recorded: Iterable[str]) -> str:
    """Returns the key of the first report of a child's last failure, or an empty text.

    After a crash, a child reports the same failure again without having run.
    """
    first_report = ""
    has_run = True
    for key in recorded:
        if is_failure_report(key):
            first_report = key if has_run else first_report
            has_run = False
        elif not key.startswith(NO_PROGRESS):
            has_run = True
    return first_report


def failure_report_record(reason: str, trace: str = "") -> dict[str, object]:
    """Returns the value to record under `failure_report_key`."""
    return {"told": reason, "trace": trace} if trace else {"told": reason}


def reported_failure(records: History) -> str | None:
    """Returns the failure that a child reported to the parent, or `None` after a later run."""
    match last_marker(records):
        case {"told": str(reason)}:
            return reason
        case _:
            return None


def reported_trace(records: History) -> str:
    """Returns the traceback of `reported_failure`, or an empty text."""
    match last_marker(records):
        case {"trace": str(trace)}:
            return trace
        case _:
            return ""
