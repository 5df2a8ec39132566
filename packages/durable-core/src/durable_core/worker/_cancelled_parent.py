"""Keeps a child's timer from outrunning the cancellation of its parent.

    await run.step("charge", charge)  # in a child, whose parent is cancelled during an outage
    await run.sleep("cooling off", DAY)

Only the parent's pass knows which children are shielded, so only that pass cancels them. If the
child ran first after the outage, it would keep the charge.

[RUN-CANCEL-ARRIVAL-CHILD] The cancellation or the deadline of an ancestor counts for a child from
    its arrival. If a sleep or the timeout of a wait has ended since then, the child waits until it
    is cancelled too, or spared for a shield. It does not wait for an ancestor that has failed, and
    for no ancestor longer than ten minutes, which is logged.
"""

from datetime import timedelta
from functools import partial

from durable_core import keys
from durable_core._engine.records.records import Records
from durable_core._log import log
from durable_core._operations.cancelled_above import cancelled_above
from durable_core.contract import Durable, Wait
from durable_core.history._arrival import AWAITS_PARENT, after_progress, timer_ends
from durable_core.history._times import moment_at
from durable_core.worker._decisions import Pause

_SOONEST_LOOK = timedelta(seconds=1)
_PATIENCE = timedelta(minutes=10)  # the parent may be in a queue that no worker serves


async def await_cancelled_parent(records: Records, durable: Durable) -> Pause | None:
    """Returns a pause if a cancellation from above has come before the end of a child's timer."""
    if keys.PARENT not in records or keys.CANCEL in records:
        return None
    if (ancestor := await _awaited_ancestor(records, durable)) is None:
        return None
    now = records.claim.now()
    if AWAITS_PARENT not in records:
        await records.note(AWAITS_PARENT, now.isoformat())
    waited = now - moment_at(records, AWAITS_PARENT)
    if waited >= _PATIENCE:
        log.warning(
            "%s: goes on, because no worker has passed on the cancellation of %r within ten "
            "minutes. Start a worker for the queue of that workflow",
            records.workflow,
            ancestor,
        )
        return None
    due = now + min(max(waited, _SOONEST_LOOK), _PATIENCE - waited)
    return Pause(due, (Wait("time", "its parent's cancellation", due),), "sleeping")


async def _awaited_ancestor(records: Records, durable: Durable) -> str | None:
    claim, workflow = records.claim, records.workflow
    now = claim.now()
    ends = (end for end in timer_ends(records, keys.SLEEP, keys.UNTIL) if end <= now)
    if (last_end := max(ends, default=None)) is None:
        return None
    ask = partial(cancelled_above, records.checkpointer, workflow, records, now)
    for ancestor, arrival in (await claim.insist(None, ask)).items():
        written = await claim.insist(None, partial(records.checkpointer.history, workflow))
        if after_progress(arrival, written, claim.holder.token) < last_end:
            has_failed = await claim.insist(None, partial(durable.result, ancestor)) is not None
            return None if has_failed else ancestor
    return None
