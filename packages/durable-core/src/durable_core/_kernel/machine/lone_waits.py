"""The endings that need no record: those of a wait or a child that is the only open call.

    await run.sleep("trial", timedelta(days=14))
    await run.step("charge", charge)

Nothing but a cancellation can overtake that sleep, so each replay may decide anew that it is over.
A workflow that does one thing after another thus writes no event and no mark.
"""

from datetime import datetime
from math import inf

from durable_core import history, keys
from durable_core._kernel.calls import Call, Child, Signal, Sleep
from durable_core._kernel.journal import Journal, Placed
from durable_core.history._children import read_child_result
from durable_core.history._engine_events import FailedWith, Returned


def ending_by_cause(
    journal: Journal, call: Call, until: datetime, before: float = inf
) -> Placed | None:
    """Returns the ending of a wait whose cause has come by a time, and before a position.

    It has the position of the wait's own record.
    """
    positions = journal.positions
    match call.work:
        case Sleep() if (own := keys.SLEEP + call.key) in positions:
            if positions[own] < before and journal.deadline(own) <= until:
                return Placed(positions[own], Returned(call.name))
        case Signal() if positions.get(call.key, inf) < before:
            return Placed(positions[call.key], Returned(call.name))
        case Child() if (own := keys.CHILD + call.key) in positions:
            end = history.child_end_key(journal.records, call.key) or ""
            if positions.get(end, inf) < before:
                return _end_of_child(journal, call, positions[own], journal.records[end])
        case _:
            pass
    return None


def _end_of_child(journal: Journal, call: Call, position: int, end: object) -> Placed | None:
    if keys.DELETING in journal.records and keys.CANCEL not in journal.records:
        return None  # `delete` may have cancelled the child
    if read_child_result(end) is not None:
        return Placed(position, Returned(call.name))
    if journal.was_withdrawn(call):  # a cancellation may take the place of any failure
        return None
    return Placed(position, FailedWith(call.name, end))


def is_child_retried(journal: Journal, call: Call, end: object) -> bool:
    """Returns whether a child's first end no longer counts.

    A failure can be made good by a retry, and any bad end by a result that an operator supplies.
    """
    kind = history.child_failure_kind(end)
    is_supplied = bool(kind) and call.key in journal.positions
    return journal.was_withdrawn(call) and (kind == "Failed" or is_supplied)
