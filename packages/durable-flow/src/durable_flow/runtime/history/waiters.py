"""How `run.result_of`, a wait for the end of a workflow that is no child, is stored. [RUN-WAITERS]

The waiter has an `Awaited` under `life:waits:NAME`, and an `end_record` as the result of the call.
The awaited workflow has a signal with the key `durable:waiter`, which no wait reads.
"""

from contextlib import suppress
from datetime import datetime

from durable_core import keys
from durable_core.contract import Failed, Finished, Value
from durable_core.engines.failures import attach_details, with_saga
from durable_core.engines.records import History, details_in, read_failure
from durable_core.engines.values import is_dict
from durable_core.errors import NotParsed
from durable_flow.runtime.history._children import child_end_record

__all__ = ["AWAITED_END", "Awaited", "awaited_by", "end_record", "read_end"]

AWAITED_END = "result"
"""The `type` of the `Wait` of a `run.result_of`. `due` is when the waiter next checks by itself."""

_END = "durable:end"
_SAGA = "saga"


class Awaited(Value):
    """The workflow that a call of `run.result_of` waits for.

    Attributes:
        workflow: The id of the other workflow.
        since: When the call was first reached.
        until: The deadline, if the call has a timeout.
    """

    workflow: str
    since: datetime
    until: datetime | None

    def as_record(self) -> list[object]:
        """Returns the value of the `life:waits:` record."""
        until = None if self.until is None else self.until.isoformat()
        return [self.workflow, self.since.isoformat(), until]


def awaited_by(records: History, call: str) -> Awaited | None:
    """Returns what a call waits or has waited for, or `None` for another kind of call."""
    if keys.WAITS_FOR + call not in records:
        return None
    match records[keys.WAITS_FOR + call]:
        case [str(workflow), str(since), str() | None as until]:
            deadline = None if until is None else datetime.fromisoformat(until)
            return Awaited(workflow, datetime.fromisoformat(since), deadline)
        case _:
            return None


def end_record(ended: Finished[object] | Failed | None) -> dict[str, object]:
    """Returns the value to record as the result of `run.result_of`. `None` stands for a timeout."""
    if ended is None:
        return {_END: None}
    saga = None
    if isinstance(ended, Failed):
        with suppress(NotParsed):  # the other workflow has another codec
            saga = ended.saga
    return {_END: child_end_record(ended) | ({_SAGA: saga} if saga else {})}


def read_end(record: object) -> Finished[object] | Failed | None:
    """Reads an `end_record`. Any other value was supplied from outside as the result."""
    if not is_dict(record) or _END not in record:
        return Finished(record)
    match record[_END]:
        case None:
            return None
        case {"value": object() as value}:
            return Finished(value)
        case other:
            failure = read_failure(other)
            assert failure is not None  # `child_end_record` writes a result or a failure
            failed = Failed(failure.message, cancelled=failure.kind == "Cancelled")
            saga = other.get(_SAGA) if is_dict(other) else None
            return with_saga(attach_details(failed, details_in(other)), saga)
