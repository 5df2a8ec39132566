"""Finds an ancestor's cancellation that has not reached a child yet. [RUN-CANCEL-ARRIVAL-CHILD]"""

from datetime import datetime

from durable_core import keys
from durable_core.contract import Checkpointer
from durable_core.engines.stores import load_at_least
from durable_core.errors import NotParsed
from durable_flow.runtime import history
from durable_flow.runtime.history._arrival import SPARED, cancellations_in
from durable_flow.runtime.history._times import moment_at
from durable_flow.runtime.history.starts import start_note

_OF_PARENT = (keys.CANCEL, keys.CANCELLED, keys.OUTCOME, keys.PARENT, keys.STARTED, keys.STARTED_AT)
_MOST_LEVELS = 100  # bounds the walk up, since reused ids may form a cycle of parents


async def cancelled_above(
    checkpointer: Checkpointer, child: str, records: history.History, now: datetime
) -> dict[str, datetime]:
    """Returns the ancestors whose cancellation has yet to reach a child, each with its time."""
    arrivals: dict[str, datetime] = {}
    for _ in range(_MOST_LEVELS):
        if (parent := history.parent_of(records)) is None:
            break
        try:
            records = await load_at_least(checkpointer, parent, [*_OF_PARENT, SPARED + child])
            if any(key in records for key in (keys.CANCELLED, keys.OUTCOME, SPARED + child)):
                break
            is_cancelled = keys.CANCEL in records or _may_be_overdue(records, now)
            if is_cancelled and (moments := await _cancellations(checkpointer, parent, child, now)):
                arrivals[parent] = min(moments)
        except NotParsed:  # the parent's records were written with another codec
            break
        child = parent
    return arrivals


def _may_be_overdue(records: history.History, now: datetime) -> bool:
    # A worker writes this record for each workflow that has a deadline.
    if keys.STARTED_AT not in records:
        return False
    deadline = start_note(records).deadline_after(moment_at(records, keys.STARTED_AT))
    return deadline is not None and deadline <= now


async def _cancellations(
    checkpointer: Checkpointer, parent: str, child: str, now: datetime
) -> list[datetime]:
    """Returns when a parent was cancelled or passed its deadline, if it still has that child."""
    written = await checkpointer.history(parent)
    children = history.children({key: one.value for key, one in written.items()})
    return cancellations_in(written, now) if child in children.values() else []
