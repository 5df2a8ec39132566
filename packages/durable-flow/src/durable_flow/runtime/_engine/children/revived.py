"""`RevivedCall`: a revived parent revives its failed child, and waits for the child's new end.

    await run.child("ship", "shipment/1", returns=str)  # fails, and so does this workflow

Otherwise the parent would only replay the child's failure.
Test: `test_a_child_runs_and_is_revived_in_its_queue`.

A parent keeps only the first `ended:` record of a child. So it asks the store for a later end, and
records that as the call's result or last attempt. But a child reports *before* the store has its
end, and so the parent may ask too early.

[RUN-REVIVED-WAKE] A revived child wakes its parent again once the store has the child's end. A
    child's first end wakes the parent only once.
[RUN-REVIVED-LOOK] A revived parent whose child is in a turn looks again without a wakeup: after as
    long as the child has been quiet, from a second up to an hour. So does one whose store cannot
    tell, or whose child was started again by hand. Only a call that still waits looks again. While
    the child keeps recording, the interval still doubles, up to a minute.
[RUN-REVIVED-GONE] If the child of a revived parent has no records, the call raises `StepFailed`.
    The kind stays "Failed", since retention may have removed a child that finished. `delete` wakes
    the parent once the child is gone.
[RUN-REVIVED-ONCE] A parent's revival is for the failure that its child had by then, also after a
    crash of the parent. It serves a later failure only if the child has never failed with a call
    that only `revive` runs again. The parent's next revival reaches a child that somebody else had
    revived. A parent that cannot decode the child's records revives whichever failure it finds.
[RUN-REVIVED-CRASH] After a parent has crashed, only a `revive` that is later than a child's failure
    reaches a child that has cleaned up after that failure, or whose call only `revive` runs again.
    The same holds for the child's descendants. A child whose records the parent cannot decode needs
    a `revive` of any time.
[RUN-REVIVED-CANCEL] A second `cancel` is a revival from the time of the parent's own failure. So it
    does not repeat a step with `count_lost` at which the child has failed since.
[RUN-REVIVED-GIVE-UP] A call that is given up revives no child. It raises `Cancelled` once the child
    has ended without a result, and returns the result of a child that finishes.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.contract import Catalog, Durable, Failed, Finished, Listed, Written, offers
from durable_core.engines.records import details_in
from durable_core.engines.stores import listed_in, load_at_least, thresholds
from durable_core.errors import NotParsed
from durable_core.history.sealing import Sealer
from durable_flow.runtime import history
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._operations.details import with_noted_details
from durable_flow.runtime._operations.revivals import note_revival, why_needs_revive
from durable_flow.runtime._operations.store_calls import revive_failed
from durable_flow.runtime.history._records import last_failure_id
from durable_flow.runtime.history._revivals import (
    NEEDS_REVIVE,
    last_request,
    noted_steps,
    passed_on_at,
)
from durable_flow.runtime.history._revived_children import (
    Target,
    crash_key,
    target_key,
    waiting_since,
)

_SOONEST_LOOK = timedelta(seconds=1)
_LATEST_LOOK_IF_BUSY = timedelta(minutes=1)
_LATEST_LOOK = timedelta(hours=1)
# The time used for a revival that a crash has caused, and no operator. It precedes every failure.
_BY_CRASH = datetime.fromtimestamp(0, UTC)


class RevivedCall:
    """Runs one call of `Run.child` in a workflow that was revived after the child's failure."""

    def __init__(
        self, replay: Replay, listening: Listening, durable: Durable, key: str, child: str
    ) -> None:
        self._replay = replay
        self._records = replay.records
        self._listening = listening
        self._durable = durable
        self._key = key
        self._child = child

    async def execute(self, call: Call) -> None:
        """Revives the child if needed, and waits until its new end is recorded."""
        await self._replay.admission.stop_dry_run(call)
        result = partial(self._durable.result, self._child)
        while True:
            await self._replay.admission.before_write(call)
            ended = await self._insist(self._look)
            has_no_result = ended is not None and "value" not in history.child_end_record(ended)
            if has_no_result and self._replay.cancellation.is_noticed:
                await self._replay.cancellation.gate.raise_if_stopped(call)
            is_unspent = history.last_attempt(self._records, self._key) is None
            if is_unspent and not isinstance(ended, Finished):
                ended = await self._pass_revival_on(ended)
            if ended is not None:
                return await self._record_end(ended)
            await self._listening.wait_for_revived(call, self._child, result)

    async def _insist[T](self, ask: Callable[..., Awaitable[T]], *arguments: object) -> T:
        return await self._records.claim.insist(self._key, partial(ask, *arguments))

    # The child's end

    async def _look(self) -> Finished[object] | Failed | None:
        """Returns the child's end from the store, or else may schedule the next check.

        A child that a worker is running can end without waking the parent again. Its state is read
        before its result, so that an end between the two reads is not missed.
        """
        durable = self._durable
        self._replay.revivable.cancel_look(self._key)
        catalog = cast("object", durable)  # keeps pyright from narrowing `durable`
        listed = await listed_in(catalog, self._child) if offers(catalog, Catalog) else None
        ended = Sealer.of(durable).reveal(await durable.result(self._child))
        if ended is not None:
            return await with_noted_details(durable, self._child, ended)
        try:
            if listed is None:
                written = await durable.checkpointer.history(self._child)
                if _is_gone(written):
                    return self._end_without_records()
                self._look_again(*(record.at for record in written.values()))
            elif _may_be_in_turn(listed) or not await self._reports_here():
                self._look_again(listed.moved, listed.last)
        except NotParsed:  # the child's queue may have another codec
            self._look_again(waiting_since(self._records, self._key))
        return None

    async def _reports_here(self) -> bool:
        """Returns whether the child still has this workflow as its parent.

        It does not if the child was deleted, and somebody has started a workflow with its id.
        """
        records = await load_at_least(self._durable.checkpointer, self._child, [keys.PARENT])
        return history.parent_of(records) == self._replay.workflow

    def _look_again(self, *activity: datetime | None) -> None:
        """Schedules the next check of the child, sooner if the child was recently active.

        The time is not made the deadline of the wait, because that would affect who wins a race.
        """
        now = self._records.claim.now()
        quiet_for = now - max(filter(None, activity), default=now)
        waited = now - (waiting_since(self._records, self._key) or now)
        interval = max(_SOONEST_LOOK, quiet_for, min(waited, _LATEST_LOOK_IF_BUSY))
        self._replay.revivable.plan_look(self._key, now + min(interval, _LATEST_LOOK))

    def _end_without_records(self) -> Failed:
        return Failed(f"{self._child!r} was deleted, or has finished and passed its retention")

    async def _record_end(self, ended: Finished[object] | Failed) -> None:
        end = history.child_end_record(ended)
        failure = history.read_failure(end)
        if failure is None:
            with thresholds.copying():
                await self._records.record(self._key, end["value"])
        else:
            attempt = history.Attempt(failure.kind, failure.message, 2, None)
            await self._records.record_attempt(self._key, attempt, None, details_in(end))

    # Reviving the child

    async def _pass_revival_on(self, failed: Failed | None) -> Failed | None:
        """Revives the child if it has failed. Returns the failure if the child is not revived.

        The attempt is recorded last, so that a crash before the child is revived does not use up
        the parent's revival.
        Test: `test_twin_a_revival_outlasts_a_parent_that_stops_before_it_revives_its_child`.
        """
        records = self._records
        marker = target_key(records, self._key)
        if marker not in records:
            failure = await self._insist(self._find_target)
            await records.note(marker, Target(failure=failure, at=records.claim.now().isoformat()))
        if failed is None or failed.cancelled:
            return failed
        # The cast holds because the lines above write this record.
        target = cast("Target", records[marker])
        if not await self._insist(self._revive, target["failure"]):
            return failed
        attempt = history.Attempt("Failed", failed.reason, 1, records.claim.now())
        await records.record_attempt(self._key, attempt)
        return None

    async def _find_target(self) -> str | None:
        """Returns the id of the child's last failure, unless it came after the parent's `revive`.

            await revive(store, "payout/1")
            await revive(store, "payroll/1")  # the child fails again before this one has its turn

        Test: `test_reviving_both_repeats_a_step_once_if_the_child_runs_first`.
        """
        written = await self._history_of(self._child)
        failure = last_failure_id(written)
        revived_at = await self._revived_at()
        is_later = failure and revived_at is not None and revived_at < written[failure].at
        return None if is_later else failure

    async def _revived_at(self) -> datetime | None:
        """Returns when this workflow or an ancestor was revived, or `None` if that is unknown.

        A crash, a second `cancel` and the store's own `revive` also run a failed workflow again,
        but leave no record of a request.
        """
        records = self._records
        key = last_request(records)
        if key is None and self._has_crashed():
            return _BY_CRASH
        if key is None and await self._is_second_cancel():
            key = history.attempt_keys(records, self._key)[-1]
        if key is None:
            return None
        if (passed_on := passed_on_at(records[key])) is not None:
            return passed_on
        request = (await self._history_of(self._replay.workflow)).get(key)
        return None if request is None else request.at

    def _has_crashed(self) -> bool:
        return crash_key(self._records, self._key) in self._records

    async def _is_second_cancel(self) -> bool:
        """Returns whether this workflow runs again because of a `cancel` that counts as a revival.

        It does not count if the child's failure has only waited for other branches, because a
        cleanup has to be retried then.
        """
        if keys.CANCEL not in self._records:
            return False
        return await why_needs_revive(self._records.checkpointer, self._child) != "waited"

    async def _history_of(self, workflow: str) -> Mapping[str, Written]:
        """Returns a workflow's history, or nothing if this worker cannot decode all of it."""
        with suppress(NotParsed):
            return await self._durable.checkpointer.history(workflow)
        return {}

    async def _revive(self, target: object) -> bool:
        """Revives the failed child. Returns false if the child needs another `revive` instead."""
        revived_at = await self._revived_at()
        try:
            records = await self._durable.checkpointer.load(self._child)
        except NotParsed:  # a revival has to reach a child with another codec too
            is_kept = revived_at == _BY_CRASH
        else:
            is_later_failure = last_failure_id(records) != target
            # The pass that crashed may have revived the child already.
            if is_later_failure and self._has_crashed():
                revived_at = _BY_CRASH
            is_kept = not records or (is_later_failure and _needs_own_revival(records, revived_at))
        if is_kept:
            return False
        with self._records.crossing():
            await note_revival(self._durable, self._child, revived_at)
            await revive_failed(self._durable, self._child)
        return True


def _needs_own_revival(child: Mapping[str, object], revived_at: datetime | None) -> bool:
    """Returns whether a revival from before a child's last failure must not run the child again."""
    has_cleaned_up = bool(noted_steps(child))
    return NEEDS_REVIVE in child or (has_cleaned_up and revived_at == _BY_CRASH)


def _is_gone(child: Mapping[str, Written]) -> bool:
    """Returns whether a child was deleted or purged.

    It may still have some records: on a split store, a revival that races with the deletion can
    leave records without a start.
    """
    return keys.PARENT not in child and keys.INPUT not in child


def _may_be_in_turn(child: Listed) -> bool:
    """Returns whether a worker may be running the child, even one whose lease has expired."""
    return child.state == "running" or child.lapses > 0
