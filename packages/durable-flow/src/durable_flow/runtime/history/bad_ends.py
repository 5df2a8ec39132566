"""How a bad end is stored for a failure handler, such as `on_failure` of a job.

A *bad end* is a permanent failure, or the end of a cancelled workflow. The worker notes a bad end
under `life:bad end:<n>`, and starts the handler: a separate workflow. A pass that runs the workflow
again after that failure notes `life:bad end:<n>, revived`.

`durable_flow.jobs._worker.link` writes these records.
"""

from durable_core import keys
from durable_core.contract import Value
from durable_core.engines.records import History, count_numbered
from durable_core.engines.values import is_dict

__all__ = ["BadEnd", "bad_end_key", "count_bad_ends", "open_bad_end", "revival_key"]

_BAD_END = f"{keys.LIFE}bad end:"


class BadEnd(Value):
    """A permanent failure or a cancellation, as it is stored for the workflow's failure handler.

    Attributes:
        reason: As in `Failed`.
        cancelled: As in `Failed`.
        handler: The id of the workflow that handles this end.
    """

    reason: str
    cancelled: bool
    handler: str

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `bad_end_key`."""
        return {"reason": self.reason, "cancelled": self.cancelled, "handler": self.handler}


def bad_end_key(number: int) -> str:
    """Returns the key of a `BadEnd`. The numbers begin at 1."""
    return f"{_BAD_END}{number}"


def revival_key(number: int) -> str:
    """Returns the key which says that the workflow has run again after this `BadEnd`."""
    return f"{bad_end_key(number)}, revived"


def count_bad_ends(records: History) -> int:
    """Returns how many `BadEnd` records a workflow has, for failures and cancellations."""
    return count_numbered(records, _BAD_END)


def open_bad_end(records: History) -> BadEnd | None:
    """Returns the last `BadEnd`, unless the workflow has run again since."""
    count = count_bad_ends(records)
    if count == 0 or revival_key(count) in records:
        return None
    record = records[bad_end_key(count)]
    if not is_dict(record):
        return None
    return BadEnd(str(record["reason"]), bool(record["cancelled"]), str(record["handler"]))
