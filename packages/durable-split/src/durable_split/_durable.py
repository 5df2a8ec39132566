"""`SplitDurable`: any checkpointer and any scheduler as one store.

They cannot share a commit, so it writes in a fixed order.
"""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final, Never

from durable_core import keys
from durable_core.backend.format1 import accepts_former_name
from durable_core.contract import (
    Checkpointer,
    Delivery,
    Description,
    Durable,
    Entry,
    Failed,
    Finished,
    KeptSlot,
    KeptSlots,
    Recorded,
    Scheduler,
    Turn,
    Wait,
    Word,
    offers,
)
from durable_core.errors import Fenced, Misconfigured, NotAsked, NotEncodable, ReservedKey, Unread
from durable_core.history.sealing import reveals
from durable_split._footing import check_footing
from durable_split._readable import load_readable

_ZERO = timedelta(0)
_WORDS: Final[Sequence[Word]] = ("no", "unknown", "yes")
# seconds between two polls of a watch
_FIRST_PAUSE, _LONGEST_PAUSE, _SHORTEST_PAUSE = 0.02, 1.0, 0.005
# seconds that a `begin` which failed or was cancelled may spend on giving back what it took
_CLEANUP_TIMEOUT = 5.0


@dataclass(frozen=True, slots=True)
class _SplitTurn(Turn):
    """A turn with the time at which its claim was granted, by `SplitDurable.monotonic`."""

    claimed: float


@reveals
class SplitDurable[E = Never]:
    """Any two stores as one.

    Each transition is several writes, in the order of DUR-SPLIT-ORDER. After a crash, repeat the
    call.

    How this differs from a single datastore:

    * A crash, an error or a cancellation between two writes is seen: a value without its wakeup
      (`arrive`, `deliver`: retry), an outcome whose claim and delivery have to expire
      (`finish`), records without a wakeup (`delete`: retry). No value is lost.
    * [DUR-TURN-FENCED] `finish` checks whether the turn has ended and then writes: it is `Fenced`
      after an earlier end of the turn and after another claim, but not by an end of the same turn
      that runs at the same time. And one that committed is `Fenced` when it is repeated after
      another `begin` has looked at the workflow, since that took a claim.
    * A workflow whose claim is held is redelivered after half a lease, not when the claim is
      released. [DUR-BEGIN]
    * There are two clocks: a due instant is passed on as a duration, and `holder.at` is never
      before `delivery.due`. [ANY-CLOCK]
    * `result` and `watch` read the records, and `watch` polls at growing intervals of at most a
      second, which `describe` states.
    * [DUR-FINISH-UNREAD] `finish` checks for unread messages and then writes: a message that
      arrives in between is not seen.
    * [DUR-RESTART] `restart` replaces the records and releases the claim in one commit, and then
      acknowledges the delivery. After a crash in between, the workflow runs with its new input once
      the delivery's lease expires.
    * [DUR-ARRIVE-ASKED] Neither half keeps what a workflow waits for, so `arrive(asked=True)` is
      refused with `Misconfigured`.
    * [DUR-DELIVER-ASKED] `deliver(asked=True)` checks whether the workflow has ended and then
      writes. It cannot detect a repeat, so it refuses a repeat too once the workflow has ended.
    * A record that cannot be decoded fails the pass even if the workflow does not read it, and a
      parent is not notified. If such a record arrives after the outcome, it hides the outcome, and
      the workflow counts as failed, until it can be decoded.
    * [CKP-FOOTING] If the checkpointer is `Footed`, `pause` and `fail` first ask it whether the
      records of the pass are still there. A later loss does not undo the acknowledgement, so the
      workflow resumes only at its next wakeup.
    * Streams and limits are those of the checkpointer: ask `checkpointer` for them. If it is a
      `KeptSlots`, so is this store. There are no wait lists, so waiters have no order.
    * There is no catalog. Of what a pass reports when it ends only the reason of a failed workflow
      is kept, and not `waiting`, a traceback, or the failure of a workflow that is retrying.
      [DUR-PAUSE-SAID] [DUR-FAIL-SAID]
    * Each half says where it may be used and how long its calls may take. A call here usually makes
      up to five of them, one after the other; `begin` does so for each
      delivery. [ANY-HOME] [ANY-ENDS]

    `monotonic` returns seconds that advance with the stores' clocks. Pass it only in tests that
    move those clocks.

    Attributes:
        kept: `KeptSlots.kept` of the checkpointer, if that has it.
        drop: `KeptSlots.drop` of the checkpointer, if that has it.
    """

    # The checkpointer and the scheduler validate ids at their first call. This class validates only
    # the arguments that would otherwise be refused after a write has been made.

    def __init__(
        self,
        checkpointer: Checkpointer[E],
        scheduler: Scheduler,
        *,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._checkpointer, self._scheduler = checkpointer, scheduler
        self.monotonic: Callable[[], float] = monotonic
        self._has_reached_checkpointer = False
        if offers(self._checkpointer, KeptSlots):
            # Attributes and not methods, so that this store is a `KeptSlots` only if its
            # checkpointer is.
            self.kept: Callable[..., Awaitable[Sequence[KeptSlot]]] = self._checkpointer.kept
            self.drop: Callable[[str, KeptSlot], Awaitable[None]] = self._checkpointer.drop

    def __repr__(self) -> str:
        return f"SplitDurable({self._checkpointer!r}, {self._scheduler!r})"

    @property
    def checkpointer(self) -> Checkpointer[E]:
        """The half that keeps records."""
        return self._checkpointer

    @property
    def scheduler(self) -> Scheduler:
        """The half that keeps wakeups."""
        return self._scheduler

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = _ZERO,
    ) -> Recorded:
        """Records a value, then lets the workflow run. [DUR-ARRIVE] [DUR-ARRIVE-AHEAD]

        Raises: `Misconfigured` with `asked`.
        """
        try:
            keys.check_open_key(workflow, key, allow_input=True)
        except ReservedKey:
            if not await accepts_former_name(self, workflow, key):
                raise
        keys.check_ahead(ahead)
        if asked and keys.is_for_engine(key):
            await self._check_asked(workflow, key)
        elif asked:
            raise Misconfigured(
                f"{self!r} does not know what a workflow waits for: omit `asked`, or use a single "
                "store for records and queue"
            )
        recorded = await self._checkpointer.supply(workflow, key, value)
        if ahead:
            await self._scheduler.make_due(workflow, ahead=ahead)
        else:  # every scheduler supports the call without `ahead`
            await self._scheduler.make_due(workflow)
        return recorded

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        """Adds a message to the inbox, then lets the workflow run.

        Repeated without `once` it adds another. [DUR-DELIVER]
        """
        if asked:
            await self._check_asked(workflow)
        entry = await self._checkpointer.append(workflow, value, once=once)
        await self._scheduler.make_due(workflow)
        return entry

    async def delete(self, workflow: str, /) -> int:
        """Deletes the wakeup, then the records. [DUR-DELETE]"""
        await self._scheduler.cancel(workflow)
        return await self._checkpointer.discard(workflow)

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """Takes, claims and loads up to `limit` workflows, waiting for the first only.

        Clauses: [DUR-BEGIN] [DUR-BEGIN-ALL]

        An error after the first turn ends the batch and is not raised: if it lasts, the next call
        raises it. Deliveries that cannot be returned to the caller are put back with unchanged
        counts, if the stores are still available.
        """
        wait = keys.check_wait(wait)
        keys.check_duration(budget, "budget")
        keys.check_limit(limit)
        began, turns = self.monotonic(), list[Turn]()
        await self._reach_checkpointer()
        try:
            while len(turns) < limit:
                waited = timedelta(seconds=self.monotonic() - began)
                delivery = await self._scheduler.next_delivery(
                    _ZERO if turns else max(wait - waited, _ZERO)
                )
                if delivery is None:
                    break
                turn = await self._turn(delivery, budget, worker)
                if turn is not None:
                    turns.append(turn)
        except Exception:
            if not turns:
                raise
        except BaseException:
            await _clean_up([partial(self.hand_back, turn, _ZERO) for turn in turns])
            raise
        return turns

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        """Renews the claim, then the delivery.

        What it waits for is not kept. [DUR-KEEP] [DUR-KEEP-SAID]
        """
        if not await self._checkpointer.renew(turn.holder, self._scheduler.lease):
            return None
        return replace(turn, delivery=await self._scheduler.renew(turn.delivery))

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        """Records the outcome, releases, acknowledges.

        Clauses: [DUR-FINISH] [DUR-TURN-FENCED] [DUR-FINISH-UNREAD]
        """
        holder = turn.holder
        keys.check_after(seen)
        await self._check_finish(turn, value, seen)
        recorded = await self._checkpointer.record(holder, keys.OUTCOME, value)
        await self._checkpointer.release(holder)
        await self._scheduler.done(turn.delivery)
        return recorded

    async def restart(self, turn: Turn, value: object, /, *, after: str | None = None) -> None:
        """Restarts the workflow with a new input, then acknowledges.

        Clauses: [DUR-RESTART] [DUR-RESTART-FENCED] [DUR-RESTART-ONCE]
        """
        await self._checkpointer.restart(turn.holder, value, after=after)
        await self._scheduler.wake_at(turn.delivery, await self._scheduler.now())

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        """Releases, then acknowledges, with the next wakeup when there is a due time. [DUR-PAUSE]

        `waiting`, `reason` and `trace` are not kept: there is no catalog to show them.

        Raises: `Fenced` if the checkpointer has lost a record of the pass. [CKP-FOOTING]
        """
        moment = None if due is None else keys.check_moment(due, "due")
        await check_footing(self._checkpointer, turn.holder, self._scheduler.lease)
        await self._checkpointer.release(turn.holder)
        if moment is None:
            await self._scheduler.done(turn.delivery)
        else:
            await self._scheduler.wake_at(
                turn.delivery, await self._on_scheduler_clock(turn, moment)
            )

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        """Releases, then acknowledges with the next or the given attempt, or fails permanently.

        Clauses: [DUR-FAIL]

        The reason is kept only when the workflow has failed, and `trace` is not.

        Raises: `Fenced` if the checkpointer has lost a record of the pass. [CKP-FOOTING]
        """
        if again_in is not None:
            keys.check_duration(again_in, "again_in")
        attempt = turn.delivery.attempt + 1 if attempt is None else attempt
        keys.check_count(attempt, 0)
        await check_footing(self._checkpointer, turn.holder, self._scheduler.lease)
        await self._checkpointer.release(turn.holder)
        if again_in is None:
            await self._scheduler.give_up(turn.delivery, reason)
        else:
            await self._scheduler.wake_at(
                turn.delivery, _later(await self._scheduler.now(), again_in), attempt=attempt
            )

    async def hand_back(self, turn: Turn, again_in: timedelta, /) -> None:
        """Releases, then acknowledges with the counts unchanged. [DUR-HAND-BACK]"""
        if again_in != _ZERO:
            keys.check_duration(again_in, "again_in")
        await self._checkpointer.release(turn.holder)
        await self._put_back(turn.delivery, again_in)

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended. [DUR-RESULT]"""
        found = await load_readable(self._checkpointer, workflow)
        if keys.OUTCOME in found.records:
            return Finished(found.records[keys.OUTCOME])
        if found.has_outcome and found.error is not None:
            raise found.error
        reason = await self._scheduler.given_up(workflow)
        return None if reason is None else Failed(reason)

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns once the workflow has a result or lost its records, or after `wait`.

        Clauses: [DUR-RESULT]
        """
        wait = keys.check_wait(wait)
        began, pause, seen = self.monotonic(), _FIRST_PAUSE, 0
        while True:
            # Load from the last record seen (CKP-LOAD-PREFIX). If that record is gone, there was a
            # discard or a restart.
            latest = await load_readable(self._checkpointer, workflow, skip=max(seen - 1, 0))
            if (
                latest.has_outcome
                or (seen and latest.is_empty)
                or await self._scheduler.given_up(workflow) is not None
            ):
                return
            left = wait.total_seconds() - (self.monotonic() - began)
            if left <= 0:
                return
            await sleep(min(pause, max(left, _SHORTEST_PAUSE)))
            pause, seen = min(pause * 2, _LONGEST_PAUSE), latest.skip + len(latest.records)

    async def describe(self, /) -> Description:
        """Describes both stores as one.

        Where their guarantees differ, it reports the weaker one. [DUR-DESCRIBE]
        """
        one, other = await self._checkpointer.describe(), await self._scheduler.describe()
        return Description(
            product=f"{one.product} + {other.product}",
            version=f"{one.version} + {other.version}",
            survives_kill=_weaker(one.survives_kill, other.survives_kill),
            survives_power_cut=_weaker(one.survives_power_cut, other.survives_power_cut),
            survives_failover=_weaker(one.survives_failover, other.survives_failover),
            transacts=one.transacts,
            undoes=one.undoes,
            interleaves=one.interleaves,
            co_commits=False,
            joins=False,
            lists=False,
            poll=max(one.poll, other.poll, timedelta(seconds=_LONGEST_PAUSE)),
        )

    async def _reach_checkpointer(self) -> None:
        """Makes a first call, at which the checkpointer may check its server and note its codec.

        A worker without work would otherwise never call the checkpointer.
        """
        if not self._has_reached_checkpointer:
            await self._checkpointer.describe()
            self._has_reached_checkpointer = True

    async def _turn(self, delivery: Delivery, budget: timedelta, worker: str) -> Turn | None:
        """Claims and loads the workflow of a delivery, or returns `None`.

        The delivery is acknowledged if the workflow has finished, and requeued if another pass
        holds it.
        """
        workflow, lease, holder = delivery.workflow, self._scheduler.lease, None
        try:
            holder = await self._checkpointer.claim(workflow, budget, lease, worker=worker)
            claimed = self.monotonic()
            if holder is None:
                await self._put_back(delivery, lease / 2)
                return None
            found = await load_readable(self._checkpointer, workflow)
            if found.has_outcome:
                await self._checkpointer.release(holder)
                await self._scheduler.done(delivery)
                return None
        except BaseException:
            release = [] if holder is None else [partial(self._checkpointer.release, holder)]
            await _clean_up([*release, partial(self._put_back, delivery, lease / 2)])
            raise
        # If a record cannot be decoded, the turn gets no records. The pass then loads them itself,
        # meets the same error, and fails with that as its reason.
        records = found.records if found.error is None else None
        return _SplitTurn(
            replace(holder, at=max(holder.at, delivery.due)), delivery, records, claimed
        )

    async def _put_back(self, delivery: Delivery, again_in: timedelta) -> None:
        when = _later(await self._scheduler.now(), again_in)
        await self._scheduler.wake_at(
            delivery, when, attempt=delivery.attempt, lapses=delivery.lapses
        )

    async def _check_finish(self, turn: Turn, value: object, seen: str | None) -> None:
        """Refuses an unencodable result, unread messages, and a turn that ended in another way.

        `extend` shows whether the pass still has the claim, even an expired one. If it has not and
        an outcome exists, the later call of `record` decides whether the pass is fenced.
        """
        holder, workflow = turn.holder, turn.holder.workflow
        try:
            self._checkpointer.roundtrip(value)
        except NotEncodable as refused:
            raise NotEncodable(refused.reason, workflow, keys.OUTCOME) from refused
        if not await self._checkpointer.extend(
            holder, self._scheduler.lease, self._scheduler.lease
        ):
            if keys.OUTCOME not in await self._checkpointer.load(workflow):
                raise Fenced(workflow, holder.token, keys.OUTCOME)
        elif seen is not None:
            known = turn.records or {}
            latest = await self._checkpointer.load(workflow, skip=len(known))
            unread = any(
                key.startswith(keys.INBOX) and key > seen
                for records in (known, latest)
                for key in records
            )
            if unread and keys.OUTCOME not in latest:
                raise Unread(workflow)

    async def _check_asked(self, workflow: str, key: str | None = None) -> None:
        """Refuses a value or a message for a workflow that does not exist or has ended.

        Clauses: [DUR-DELIVER-ASKED] [DUR-ARRIVE-ENGINE]
        """
        if key is None and await self._scheduler.given_up(workflow) is not None:
            raise NotAsked(workflow, None, "failed")
        records = await self._checkpointer.load(workflow)
        if not records or (keys.OUTCOME in records and key not in records):
            raise NotAsked(workflow, key, "finished" if records else None)

    async def _on_scheduler_clock(self, turn: Turn, due: datetime) -> datetime:
        """Converts a due time from the pass's clock to the scheduler's.

        For a turn that was made elsewhere it stays unchanged.
        """
        if not isinstance(turn, _SplitTurn):
            return due
        passed = timedelta(seconds=max(self.monotonic() - turn.claimed, 0.0))
        return _later(await self._scheduler.now(), max(due - _later(turn.holder.at, passed), _ZERO))


async def _clean_up(calls: Iterable[Callable[[], Awaitable[None]]]) -> None:
    """Makes each call, even if others fail, within one time limit for all."""
    try:
        async with asyncio.timeout(_CLEANUP_TIMEOUT):
            for call in calls:
                try:
                    await call()
                except Exception:
                    continue
    except TimeoutError:
        pass


def _later(now: datetime, duration: timedelta) -> datetime:
    try:
        return now + duration
    except OverflowError:
        return datetime.max.replace(tzinfo=now.tzinfo)


def _weaker(one: Word, other: Word) -> Word:
    return one if _WORDS.index(one) <= _WORDS.index(other) else other


def _held_to_protocol[E](split: SplitDurable[E]) -> Durable[E]:  # pyright: ignore[reportUnusedFunction]
    return split
