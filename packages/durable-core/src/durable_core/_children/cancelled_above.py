"""Finds a cancellation that is on its way down to a child.

    await run.step("charge", charge)  # in a child, whose parent is cancelled during an outage
    await run.sleep("cooling off", DAY)

Only the parent's pass knows which children are protected, so only that cancels them. If the child
ran first after the outage, it would keep the charge. So it waits for that pass, and the request
then counts from when it came to the parent.
"""

from collections.abc import Mapping
from datetime import datetime

from durable_core import history, keys
from durable_core.backend._excerpts import load_at_least
from durable_core.contract import Checkpointer, Written
from durable_core.history._cancellation import SPARED
from durable_core.history._deadlines import current_deadline
from durable_core.history._times import moment_at
from durable_core.history.starts import start_note

_OF_PARENT = (keys.CANCEL, keys.CANCELLED, keys.OUTCOME, keys.PARENT, keys.STARTED, keys.STARTED_AT)
_MOST_LEVELS = 100  # of parents, in case that ids which were used again form a circle


async def cancelled_above(
    checkpointer: Checkpointer, child: str, records: history.History, now: datetime
) -> datetime | None:
    """Returns when the earliest cancellation has come that concerns a child, from any level."""
    moments: list[datetime] = []
    for _ in range(_MOST_LEVELS):
        if (parent := history.parent_of(records)) is None:
            break
        records = await load_at_least(checkpointer, parent, [*_OF_PARENT, SPARED + child])
        if any(key in records for key in (keys.CANCELLED, keys.OUTCOME, SPARED + child)):
            break
        if keys.CANCEL in records or _may_be_overdue(records, now):
            moments += _cancellations_in(await checkpointer.history(parent), child, now)
        child = parent
    return min(moments, default=None)


def _may_be_overdue(records: history.History, now: datetime) -> bool:
    if keys.STARTED_AT not in records:  # which a worker notes for each workflow with a deadline
        return False
    deadline = start_note(records).deadline_after(moment_at(records, keys.STARTED_AT))
    return deadline is not None and deadline <= now


def _cancellations_in(written: Mapping[str, Written], child: str, now: datetime) -> list[datetime]:
    """Returns the times of a parent's request and of its deadline, if it still has that child."""
    records = {key: one.value for key, one in written.items()}
    if child not in history.children(records).values():
        return []
    moments = [written[keys.CANCEL].at] if keys.CANCEL in written else []
    if keys.STARTED_AT in records:
        deadline = current_deadline(records, moment_at(records, keys.STARTED_AT))
        moments += [deadline] if deadline is not None and deadline <= now else []
    return moments
