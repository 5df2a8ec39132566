"""Limits the timers of asyncio in one history.

    while not task.done():
        await asyncio.sleep(0.1)

Each timer that fires is an event that every replay repeats, and the count of records misses them.
"""

from durable_core import keys
from durable_core._records.records import Records
from durable_core.backend import sizes

_MANY = 1_000
_REMEDY = "Await a task or an event instead of polling, or return Again"


def check_timers(records: Records, count: int) -> None:
    """Warns of a workflow that has set many timers, and refuses more than it may have records."""
    if count < _MANY:
        return
    found = f"it has set {count:,} timers of asyncio"
    limit = records.limits.records
    if limit is not None and count > limit and keys.CANCEL not in records:
        raise sizes.refusal(records.workflow, None, found, limit, "records", _REMEDY)
    sizes.warn_once(records.workflow, "timers", found, _REMEDY)
