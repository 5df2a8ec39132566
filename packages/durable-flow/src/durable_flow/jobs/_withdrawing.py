"""Withdraws a job unless it has begun.

A job records nothing before its function begins. So the caller competes with the workers for the
job's claim, and records the cancellation under that claim. Every later pass loads it first, also
that of a worker which knows nothing of withdrawals.

[RUN-JOB-WITHDRAW] After `withdraw` has returned `WITHDRAWN`, the job's function never begins, and
    the job ends as cancelled. After any other result the job goes on as if there had been no call.
    A job counts as begun while a worker keeps it, and after any attempt: one that has failed,
    snoozed or was interrupted, or whose worker has died.
"""

from asyncio.events import get_running_loop
from asyncio.tasks import sleep
from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from enum import StrEnum

from durable_core import NotAsked, Store, keys
from durable_core.contract import Listed, Pass
from durable_core.errors import Fenced, Misconfigured
from durable_flow.jobs._records.notes import AT_CLOSED_LIMIT
from durable_flow.jobs._records.withdrawals import WITHDRAWN, is_withdrawn, may_have_begun
from durable_flow.runtime import cancel, status
from durable_flow.runtime._interface.clients import refuse_real_store
from durable_flow.runtime._interface.later_runs import calls_in, has_waiting_key, last_cancelled
from durable_flow.runtime._interface.records import POSTPONED
lazy from durable_flow.entities._records.roles import role_of

# How long to wait for a worker to put the job back. A worker may take a job for a moment, only to
# find that it must wait for a limit or a delay.
_PATIENCE = timedelta(seconds=2)
_POLL = 0.05  # seconds
_CLAIMANT = "a call of withdraw"
_CLAIM = timedelta(seconds=5)  # how long a caller that dies here blocks the job
_LONGEST_CALL = timedelta(minutes=1)


class Withdrawal(StrEnum):
    """The result of `JobHandle.withdraw`. Only `WITHDRAWN` is true in an `if`."""

    WITHDRAWN = "withdrawn"
    """The job never runs, because of this call or an earlier one."""
    BEGUN = "begun"
    """A worker is running the job, or has made an attempt. The job goes on."""
    ENDED = "ended"
    """The job has already finished, failed or been cancelled."""
    UNKNOWN = "unknown"
    """The store has no such job, or its transaction has not committed yet."""

    def __bool__(self) -> bool:
        return self is Withdrawal.WITHDRAWN


async def withdraw(store: Store, job: str, call: str | None = None) -> Withdrawal:
    """Implements RUN-JOB-WITHDRAW. `call` is the key of a `delay` with a `waiting_key`."""
    refuse_real_store(store)
    monotonic = get_running_loop().time
    began = monotonic()
    while True:
        listed = await status(store, job)
        if listed is None:
            return Withdrawal.UNKNOWN
        found = _read_verdict(listed, await store.checkpointer.load(job), call)
        if found is None and listed.state != "running":
            found = await _try_to_withdraw(store, listed, call)
        # Wake the job so that it ends. Do so in a repeated call too: the first may have died here.
        if found is Withdrawal.WITHDRAWN:
            with suppress(NotAsked):  # the job has ended already
                # The input exists already, so writing it again only wakes the job.
                await store.arrive(job, keys.INPUT, None, asked=True)
        if found is not None:
            return found
        waited = timedelta(seconds=monotonic() - began)
        if await _is_kept_by_worker(store, listed, waited):
            return Withdrawal.BEGUN
        if waited >= _LONGEST_CALL:
            raise TimeoutError(f"this call could not get hold of {job} to withdraw it: try again")
        await sleep(_POLL)


async def _is_kept_by_worker(store: Store, listed: Listed, waited: timedelta) -> bool:
    if listed.state != "running" or listed.worker == _CLAIMANT:
        return False
    if waited >= _PATIENCE:
        return True
    return listed.moved is not None and await store.scheduler.now() - listed.moved >= _PATIENCE


async def _try_to_withdraw(store: Store, seen: Listed, call: str | None) -> Withdrawal | None:
    """Claims and withdraws a job. Returns `None` if a worker has it, or may have since `seen`."""
    holder = await store.checkpointer.claim(seen.workflow, _CLAIM, _CLAIM, worker=_CLAIMANT)
    if holder is None:
        return None
    try:
        return await _withdraw_claimed(store, holder, seen, call)
    except Fenced:  # this process has stalled, or the job was deleted
        return None
    finally:
        await store.checkpointer.release(holder)


async def _withdraw_claimed(
    store: Store, holder: Pass, seen: Listed, call: str | None
) -> Withdrawal | None:
    job = holder.workflow
    records = await store.checkpointer.load(job)
    listed = await status(store, job)
    if listed is None:
        return Withdrawal.UNKNOWN
    if (found := _read_verdict(listed, records, call)) is not None:
        return found
    # A worker has taken the job since `seen`. If it died, its claim can end before the store counts
    # the loss.
    if listed.due != seen.due:
        return None
    await store.checkpointer.record(holder, keys.CANCEL, WITHDRAWN)
    # An earlier cancellation does not cover the later calls of a `waiting_key`, so cancel again.
    if keys.CANCEL in records and has_waiting_key(job):
        await cancel(store, job, WITHDRAWN)
    return Withdrawal.WITHDRAWN


def _read_verdict(
    listed: Listed, records: Mapping[str, object], call: str | None
) -> Withdrawal | None:
    """Returns what `withdraw` should answer, or `None` if the job is still waiting to begin."""
    job = listed.workflow
    if role_of(records) or job.startswith(keys.OWN_WORKFLOWS):
        raise Misconfigured(f"{job!r} is not a job, so it cannot be withdrawn")
    last_call = max(calls_in(records), default="") if has_waiting_key(job) else ""
    if keys.INPUT not in records or (call is not None and call > last_call):
        return Withdrawal.UNKNOWN
    # the call's run is over, and a later one has begun
    if call is not None and call not in records:
        return Withdrawal.ENDED
    if is_withdrawn(records) and (call or last_call) <= (last_cancelled(records) or ""):
        return Withdrawal.WITHDRAWN
    if keys.OUTCOME in records or listed.state in ("finished", "failed"):
        return Withdrawal.ENDED
    # The catalog also lists a failure for a job that has only waited: for a worker that has its
    # function, or at a limit of 0.
    has_only_waited = (listed.reason or "").startswith(POSTPONED) or AT_CLOSED_LIMIT in records
    has_failed = listed.failed_at is not None and not has_only_waited
    has_been_tried = has_failed or listed.lapses > 0 or (listed.attempt or 1) > 1
    # A job waits only for times, so any other wait means that a workflow has begun.
    has_asked = any(wait.kind != "time" for wait in listed.waiting)
    return Withdrawal.BEGUN if has_been_tried or has_asked or may_have_begun(records) else None
