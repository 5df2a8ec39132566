"""Keeps a child's timer from outrunning the cancellation of its parent.

    await run.step("charge", charge)  # in a child, whose parent is cancelled during an outage
    await run.sleep("cooling off", DAY)

Only the parent's pass knows which children are shielded, so only that pass cancels them. If the
child ran first after the outage, it would keep the charge.

[RUN-CANCEL-ARRIVAL-CHILD] The cancellation or the deadline of an ancestor counts for a child from
    its arrival. If a sleep or the timeout of a wait has ended since then, the child waits until it
    is cancelled too, or spared for a shield. It does not wait for an ancestor that has failed. A
    wait of more than ten minutes is logged. A child that is running a step meanwhile does not wait.
"""

from datetime import datetime, timedelta
from functools import partial

from durable_core import keys
from durable_core.contract import Catalog, Durable, Wait, offers
from durable_core.engines.failures import log
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.cancelled_above import cancelled_above
from durable_flow.runtime.client import status
from durable_flow.runtime.history._arrival import AWAITS_PARENT, after_progress, timer_ends
from durable_flow.runtime.history._times import moment_at
from durable_flow.runtime.worker._endings.decisions import Pause

_SOONEST_LOOK = timedelta(seconds=1)
_LATEST_LOOK = timedelta(minutes=10)


async def await_cancelled_parent(records: Records, durable: Durable) -> Pause | None:
    """Returns a pause if an ancestor was cancelled before this child's timer ended."""
    if keys.PARENT not in records or keys.CANCEL in records:
        return None
    if (ancestor := await _awaited_ancestor(records, durable)) is None:
        return None
    now = records.claim.now()
    if AWAITS_PARENT not in records:
        await records.note(AWAITS_PARENT, now.isoformat())
    waited = now - moment_at(records, AWAITS_PARENT)
    if waited >= _LATEST_LOOK:
        log.warning(
            "%s: waits, because no worker has passed on the cancellation of %r for over ten "
            "minutes. Start a worker for the queue of that workflow",
            records.workflow,
            ancestor,
        )
    due = now + min(max(waited, _SOONEST_LOOK), _LATEST_LOOK)
    return Pause(due, (Wait("time", "its parent's cancellation", due),), "sleeping")


async def _awaited_ancestor(records: Records, durable: Durable) -> str | None:
    claim, workflow = records.claim, records.workflow
    now = claim.now()
    ends = (end for end in timer_ends(records, keys.SLEEP, keys.UNTIL) if end <= now)
    if (last_end := max(ends, default=None)) is None:
        return None
    ask = partial(cancelled_above, records.checkpointer, workflow, records, now)
    if not (arrivals := await claim.insist(None, ask)):
        return None
    written = await claim.insist(None, partial(records.checkpointer.history, workflow))
    if after_progress(min(arrivals.values()), written, claim.holder.token) >= last_end:
        return None
    # Wait for the nearest ancestor that has not ended, since it passes the cancellation on.
    for ancestor, arrival in arrivals.items():
        if await claim.insist(None, partial(durable.result, ancestor)) is None:
            has_spared = partial(_has_spared, durable, ancestor, arrival, claim.holder.at)
            return None if await claim.insist(None, has_spared) else ancestor
    return None


async def _has_spared(
    durable: Durable, ancestor: str, arrival: datetime, loaded_at: datetime
) -> bool:
    """Returns whether an ancestor has handled its cancellation, and left this child running.

    That is so if it ran after the cancellation and before the child was loaded, and waits for a
    child. Some histories have no record that a child was spared. Without this check, the child and
    its parent would wait for each other.
    Test: `test_a_child_goes_on_if_its_parent_has_spared_it_without_a_note`.
    """
    listed = await status(durable, ancestor) if offers(durable, Catalog) else None
    if listed is None or listed.moved is None or listed.state not in ("waiting", "sleeping"):
        return False
    awaits_child = any(wait.kind == "child" for wait in listed.waiting)
    return awaits_child and arrival <= listed.moved < loaded_at
