"""The format of the records that the engine writes, for the engine and for tools that read them.

The functions do no I/O. They read what `checkpointer.load` returns, or build a key or a value. A
step's result and an answer are stored under the name of their call, as they are. The engine's own
records have a prefix from `durable_core.keys`:

| Key | Value |
| --- | --- |
| `failed:<step>` | `{kind, message}`: an exception that the step lists in `failures` |
| `again:<n>:<call>` | `{kind, message, attempt, due}`: a failed attempt; `None`: a new round |
| `again:<n>:<step>` | the same with `raised`: an exception that the workflow has acted on |
| `start:<step>` | a token: an `at_most_once` step is about to run |
| `sleep:<call>`, `until:<call>`, `clock:<call>` | a deadline or the time, in ISO 8601 |
| `inbox:<n>`; `read:<call>` | a message; the key of the last one that the call has read |
| `life:`; `life:<note>` | the run's id after an `Again`; notes, which `keys` lists |
| `life:start`; `life:checkpoint:<n>:<step>` | see `starts`; a step's progress |
| `child:<call>` | the id of the child workflow |
| `ended:<child id>` | `{value}`, or `{kind, message}`: "Failed", "Cancelled" or "Deleted" |
| `parent:` | `[workflow, call]`, followed by the parent's run id after its first `Again` |
| `began:<token>` | `{lapses, crashes}` to detect crash loops; `None`: a failed child runs again |
| `began:<token>, ended` | `{told}`: the failure that a child reports to its parent |
| `cancel:` | the reason of a request to cancel |
| `cancelled:` | `{call, at}`: the call that raises `Cancelled`, and when it was chosen |
| `outcome:` | the result, or `{"cancelled:": reason}` |

Example:
    records = await store.checkpointer.load("order/1")
    attempt = history.last_attempt(records, "charge")
    if attempt is not None:
        print(attempt.number, attempt.kind, attempt.due)
"""

from collections.abc import Iterator, Mapping
from datetime import datetime
from itertools import takewhile
from typing import Protocol, cast

from durable_core import keys
from durable_core.contract import Failed, Finished, Value
from durable_core.keys import AGAIN, BEGAN, CANCEL, CANCELLED, CHILD, ENDED, FAILED, call_of

__all__ = [
    "RUNNING_STEP",
    "Attempt",
    "CancellationPoint",
    "CrashCount",
    "History",
    "RecordedFailure",
    "attempt_count",
    "attempt_key",
    "attempt_keys",
    "began_key",
    "call_of",
    "cancellation_point",
    "cancelled_outcome",
    "checkpoint_count",
    "checkpoint_key",
    "child_end_key",
    "child_end_record",
    "child_failure_kind",
    "children",
    "crash_count",
    "exhausted_key",
    "failure_key",
    "failure_report_key",
    "failure_report_record",
    "format_1_keys",
    "is_cancellation_pending",
    "is_outcome_unknown",
    "last_attempt",
    "next_attempt_due",
    "next_attempt_key",
    "parent_of",
    "parent_record",
    "read_attempt",
    "read_failure",
    "read_outcome",
    "reported_failure",
]

RUNNING_STEP = "running"
"""The `type` of a `Wait` that stands for a running step. Its `due` is when the step began."""

# Records that arrive from outside, or only note an order: they show no progress of a pass.
_NO_PROGRESS = (keys.INBOX, CANCEL, ENDED, keys.ORDER)


class History(Protocol):
    """A workflow's values by key, in the order of recording. Any `Mapping` is one."""

    def __contains__(self, key: str, /) -> bool: ...

    def __getitem__(self, key: str, /) -> object: ...

    def __iter__(self) -> Iterator[str]: ...


def format_1_keys(records: History) -> frozenset[str]:
    """Returns the keys that were migrated from data format 1, which reserved fewer prefixes."""
    if keys.FORMAT not in records:
        return frozenset()
    return frozenset(takewhile(keys.FORMAT.__ne__, records))


# Attempts. Each failure is a record, so the count survives a crash. [RUN-STEP-RETRY]


class Attempt(Value):
    """A failed attempt of a step that has `retry=`, or of a child workflow."""

    kind: str
    """The name of the exception's class."""
    message: str
    number: int
    """Counts from 1 in each round of attempts."""
    due: datetime | None
    """When the next attempt is due; `None` if this one was the last."""

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_attempt_key`."""
        due = None if self.due is None else self.due.isoformat()
        return {"kind": self.kind, "message": self.message, "attempt": self.number, "due": due}


def read_attempt(record: object) -> Attempt | None:
    """Reads the value of an `again:` record; `None` for one that begins a new round."""
    match record:
        case {"kind": str(kind), "message": str(message), "attempt": int(number), "due": None}:
            return Attempt(kind, message, number, None)
        case {"kind": str(kind), "message": str(message), "attempt": int(number), "due": str(due)}:
            return Attempt(kind, message, number, datetime.fromisoformat(due))
        case _:
            return None


def attempt_key(call: str, position: int) -> str:
    """Returns the key of a call's `again:` record. `position` counts from 1, over all rounds."""
    return f"{AGAIN}{position}:{call}"


def attempt_count(records: History, call: str) -> int:
    """Returns how many `again:` records a call has, including those that begin a round."""
    count = 0
    while attempt_key(call, count + 1) in records:
        count += 1
    return count


def attempt_keys(records: History, call: str) -> list[str]:
    """Returns the keys of a call's `again:` records, oldest first."""
    count = attempt_count(records, call)
    return [attempt_key(call, position) for position in range(1, count + 1)]


def next_attempt_key(records: History, call: str) -> str:
    """Returns the key for a call's next `again:` record. `None` under it begins a new round."""
    return attempt_key(call, attempt_count(records, call) + 1)


def last_attempt(records: History, call: str) -> Attempt | None:
    """Returns the last failed attempt of a call, or `None` if none has failed in this round."""
    count = attempt_count(records, call)
    if count == 0:
        return None
    return read_attempt(records[attempt_key(call, count)])


def next_attempt_due(records: History, call: str) -> datetime | None:
    """Returns when a call is retried, or `None` if no retry is scheduled."""
    attempt = last_attempt(records, call)
    return None if attempt is None else attempt.due


def exhausted_key(records: History, call: str) -> str | None:
    """Returns the key of a call's last attempt if it has used up its attempts, or else `None`."""
    attempt = last_attempt(records, call)
    if attempt is None or attempt.due is not None:
        return None
    return attempt_key(call, attempt_count(records, call))


# The progress of a step [RUN-CHECKPOINT]


def checkpoint_key(step: str, position: int) -> str:
    """Returns the key of a step's checkpoint. `position` counts from 1, over all attempts."""
    return f"{keys.CHECKPOINT}{position}:{step}"


def checkpoint_count(records: History, step: str) -> int:
    """Returns how many checkpoints of a step are stored."""
    count = 0
    while checkpoint_key(step, count + 1) in records:
        count += 1
    return count


# Recorded failures [RUN-STEP-FAILURES]


class RecordedFailure(Value):
    """An exception that is the result of a step, or the end of a child that did not finish."""

    kind: str
    """The name of the exception's class; for a child "Failed", "Cancelled" or "Deleted"."""
    message: str

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `failed:` or `ended:`."""
        return {"kind": self.kind, "message": self.message}


def read_failure(record: object) -> RecordedFailure | None:
    """Reads the failure in a `failed:`, `again:` or `ended:` record; `None` if it holds none."""
    match record:
        case {"kind": str(kind), "message": str(message)}:
            return RecordedFailure(kind, message)
        case _:
            return None


def failure_key(records: History, call: str) -> str | None:
    """Returns the key of the record that marks a step as permanently failed, or `None`."""
    if FAILED + call in records:
        return FAILED + call
    return exhausted_key(records, call)


def is_outcome_unknown(records: History, step: str) -> bool:
    """Returns whether an `at_most_once` step has begun, and has neither result nor failure."""
    has_begun = keys.START + step in records
    return has_begun and step not in records and failure_key(records, step) is None


# Children and their parent [RUN-CHILD]


def children(records: History) -> dict[str, object]:
    """Returns the ids of the child workflows, by the names of the calls that started them."""
    steps = format_1_keys(records)  # format 1 had no children, and did not reserve the prefix
    started = [key for key in records if key.startswith(CHILD) and key not in steps]
    return {key.removeprefix(CHILD): records[key] for key in started}


def child_end_key(records: History, call: str) -> str | None:
    """Returns the key for the end of a call's child, or `None` if the call has started none.

    The key contains the child's id, not the name of the call: after `Again` the workflow may use
    that name for another child, while the end of the old child is reported once more.
    """
    if CHILD + call not in records:
        return None
    return f"{ENDED}{records[CHILD + call]}"


def child_end_record(ended: Finished[object] | Failed) -> dict[str, object]:
    """Returns the value of the `ended:` record that a child sends to its parent."""
    if isinstance(ended, Finished):
        ended = read_outcome(ended.value)
    if isinstance(ended, Finished):
        return {"value": ended.value}
    kind = "Cancelled" if ended.cancelled else "Failed"
    return RecordedFailure(kind, ended.reason).as_record()


def child_failure_kind(record: object) -> str:
    """Returns "Failed", "Cancelled" or "Deleted" for an `ended:` record; "" for a result."""
    if not isinstance(record, Mapping):
        return ""
    fields = cast("Mapping[str, object]", record)  # the engine writes text keys only
    return str(fields.get("kind", ""))


def parent_record(workflow: str, call: str, life: object = None) -> list[object]:
    """Returns the value of a child's `parent:` record. `life` is the parent's `life:` record."""
    return [workflow, call] if life is None else [workflow, call, life]


def parent_of(records: History) -> str | None:
    """Returns the id of the workflow that waits for this one, or `None`."""
    if keys.PARENT not in records:
        return None
    match records[keys.PARENT]:
        case [str(parent), str()] | [str(parent), str(), object()]:
            return parent
        case _:
            return None


# Notes on passes. A note holds only until a pass records something else.


class CrashCount(Value):
    """What a pass notes before it runs a workflow whose lease keeps expiring."""

    lapses: int
    """The delivery's count of lease expiries at that time."""
    crashes: int
    """How many passes in a row had ended with their process."""

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `began_key`."""
        return {"lapses": self.lapses, "crashes": self.crashes}


def began_key(token: int) -> str:
    """Returns the key of the note at the start of a pass. `None` under it voids earlier notes."""
    return f"{BEGAN}{token}"


def crash_count(records: History) -> CrashCount | None:
    """Returns the last crash count, or `None` if the workflow has made progress since."""
    match _last_note(records):
        case {"lapses": int(lapses), "crashes": int(crashes)}:
            return CrashCount(lapses, crashes)
        case _:
            return None


def failure_report_key(token: int) -> str:
    """Returns the key of the note that a child writes before it reports its failure."""
    return f"{BEGAN}{token}, ended"


def failure_report_record(reason: str) -> dict[str, object]:
    """Returns the value to record under `failure_report_key`."""
    return {"told": reason}


def reported_failure(records: History) -> str | None:
    """Returns the failure that a child reported to its parent, or `None` if it has run since."""
    match _last_note(records):
        case {"told": str(reason)}:
            return reason
        case _:
            return None


def _last_note(records: History) -> object:
    """Returns the last `began:` record, or `None` if a pass has recorded something else since."""
    for key in reversed(list(records)):
        if key.startswith(BEGAN):
            return records[key]
        if not key.startswith(_NO_PROGRESS):
            break
    return None


# Cancellation and the outcome [RUN-CANCEL]


class CancellationPoint(Value):
    """Where a cancelled workflow gets `Cancelled`, in this pass and in every replay."""

    call: str
    """The name of the call that raises it."""
    at: datetime
    """When that call was chosen."""

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `cancelled:`."""
        return {"call": self.call, "at": self.at.isoformat()}


def cancellation_point(records: History) -> CancellationPoint | None:
    """Returns where the workflow gets `Cancelled`, or `None` if no pass has chosen that."""
    if CANCELLED not in records:
        return None
    match records[CANCELLED]:
        case {"call": str(call), "at": str(at)}:
            return CancellationPoint(call, datetime.fromisoformat(at))
        case _:
            return None


def is_cancellation_pending(records: History) -> bool:
    """Returns whether a cancellation is requested, and no call is chosen yet to raise it."""
    return CANCEL in records and CANCELLED not in records


def cancelled_outcome(reason: str) -> dict[str, object]:
    """Returns the value of the `outcome:` record of a workflow that ends as cancelled."""
    return {CANCELLED: reason}


def read_outcome(record: object) -> Finished[object] | Failed:
    """Reads the value of the `outcome:` record: `Failed` if the workflow was cancelled."""
    match record:
        case {keys.CANCELLED: str(reason)}:
            return Failed(reason, cancelled=True)
        case _:
            return Finished(record)
