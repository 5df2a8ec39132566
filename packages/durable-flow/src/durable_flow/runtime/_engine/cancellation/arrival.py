"""Makes a sleep raise `Cancelled` if the cancellation arrived before the sleep ended.

    await run.step("charge", charge)
    try:
        await run.sleep("cooling off", DAY)  # `cancel` comes, and no worker is free for two days
    except Cancelled:
        await run.step("refund", refund)
        raise

When a worker is free again, the sleep is over by the clock. If it returned, the charge would never
be refunded.
Tests: `test_cancel_arrival.py`.

[RUN-CANCEL-ARRIVAL] A cancellation counts from when it was stored, and a deadline from when it has
    passed, however late a worker comes. A sleep that ends after that moment raises `Cancelled`, in
    each branch, and also in a pass that is running. A sleep that has ended before that moment
    returns. So does a sleep that has ended in a cleanup or a shield, or that a pass has gone past.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from functools import partial

from durable_core import keys
from durable_core.contract import Written
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.cancelled_above import cancelled_above
from durable_flow.runtime.history._arrival import (
    COUNTS_FROM,
    SPARED,
    after_progress,
    cancellations_in,
    timer_ends,
)
from durable_flow.runtime.history._times import moment_at, sleep_end


def has_come_before(records: Records, end: datetime) -> bool:
    """Returns whether a pending cancellation has a recorded time, which is before `end`."""
    is_dated = COUNTS_FROM in records and history.is_cancellation_pending(records)
    return is_dated and moment_at(records, COUNTS_FROM) < end


async def date_before_pass(records: Records) -> None:
    """Records the time of a cancellation found as a pass starts, if a sleep ends after it.

        await asyncio.gather(run.sleep("cooling off", DAY), run.child("ship", ...))

    This pass cannot choose the call that raises `Cancelled` until the child has ended. Without the
    recorded time, the next pass would take this pass's writes as a sign that the workflow had got
    past the sleep.
    Test: `test_a_sleep_stays_open_while_a_child_cleans_up`.
    """
    if COUNTS_FROM in records or not history.is_cancellation_pending(records):
        return
    if (last_end := max(timer_ends(records, keys.SLEEP), default=None)) is None:
        return
    written = await _read_history(records)
    moment = after_progress(await _arrival(records, written), written, records.claim.holder.token)
    if moment < last_end:
        await records.note(COUNTS_FROM, moment.isoformat())


async def date_during_pass(records: Records, end: datetime, returned: Collection[datetime]) -> None:
    """Records the time of a cancellation found during a pass, if that time is before `end`.

    `returned` has the end times of the sleeps that have already returned in this pass. The recorded
    time is no earlier than those, so that the same sleeps return in a replay.
    """
    if COUNTS_FROM in records or not history.is_cancellation_pending(records):
        return
    arrival = await _arrival(records, await _read_history(records))
    moment = max([arrival, *returned])
    if moment < end:
        await records.note(COUNTS_FROM, moment.isoformat())


async def has_come_after(records: Records, calls: Iterable[str]) -> bool:
    """Returns whether the workflow is cancelled, and no result of `calls` was stored later."""
    written = await _read_history(records)
    results = (written[key].at for key in map(records.result_of, calls) if key and key in written)
    arrival = min(cancellations_in(written, records.claim.now()), default=None)
    return arrival is not None and all(at <= arrival for at in results)


async def _read_history(records: Records) -> Mapping[str, Written]:
    return await records.claim.insist(None, partial(records.checkpointer.history, records.workflow))


async def _arrival(records: Records, written: Mapping[str, Written]) -> datetime:
    now = records.claim.now()
    ask = partial(cancelled_above, records.checkpointer, records.workflow, records, now)
    above = await records.claim.insist(None, ask)
    # The history has no cancellation if the workflow has just been deleted.
    return min([*cancellations_in(written, now), *above.values()], default=now)


async def mark_overdue_sleeps(records: Records, at_gate: Iterable[str], now: datetime) -> None:
    """Records that the sleeps in `at_gate` raise `Cancelled`, even those that are over by `now`."""
    for key in at_gate:
        is_overdue = keys.SLEEP + key in records and sleep_end(records, key) <= now
        if is_overdue and keys.TOLD + key not in records:
            await records.note(keys.TOLD + key, None)


async def spare_children(records: Records, calls: Collection[str]) -> None:
    """Records that the running children of `calls` are not cancelled with their parent.

    Clauses: [RUN-CANCEL-ARRIVAL-CHILD]
    """
    if not calls or not history.is_cancellation_pending(records):
        return
    for key, child in records.children().items():
        is_running = f"{keys.ENDED}{child}" not in records
        if key in calls and is_running and f"{SPARED}{child}" not in records:
            await records.note(f"{SPARED}{child}", None)
