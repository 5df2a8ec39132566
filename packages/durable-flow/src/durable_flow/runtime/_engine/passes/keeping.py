"""Keeps a suspended workflow function in memory, to avoid a replay.

For the order of calls, a cached (*kept*) workflow is one long pass whose waits end late. So it
writes the same records as such a pass, and a replay takes the same path.

[RUN-CACHE-SAME] By default a workflow is cached only if suspending would run none of the workflow's
    code: no `finally`, no `with`, and no `except` that could catch the suspension is around a wait.
    Exempt are a `TaskGroup`, an `async with` of a saga or of a lock or semaphore that only the pass
    refers to, and a `finally` that begins by awaiting `run.step` with arguments that call nothing.
    A workflow that is cancelled, waits for anything outside the run, has an asyncio timer pending,
    or has a background step to retry is never cached. A workflow that runs code while cached is
    suspended immediately, and begins nothing.
[RUN-CACHE-FRESH] A cached workflow resumes only if the stored history is still the cached history,
    and others have added only messages, ends of children, and answers that the workflow waits for
    or has read. After anything else, such as a record of another pass, a cancellation, a restart or
    a deletion, and after the deadline, the workflow is replayed.
[RUN-CACHE-COST] A turn of a cached workflow loads only the records since the last turn, and does
    not inspect the calls that keep waiting, nor the branches that keep waiting for other branches
    or for a slot that one of those holds.
"""

import asyncio
from collections.abc import Callable, Collection, Container, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Protocol

from durable_core import keys
from durable_core.backend import sizes
from durable_core.codec import is_same_value
from durable_core.contract import Pass, Wait
from durable_core.engines.records import next_wait
from durable_core.engines.stores import thresholds
from durable_core.errors import NotParsed
from durable_flow.runtime import history
from durable_flow.runtime._engine.passes.continuity import Continuity
from durable_flow.runtime._engine.passes.passive import Passive
from durable_flow.runtime._engine.records.memory import memory_of
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.steps.steps import Steps
from durable_flow.runtime._engine.suspension.call import Call
from durable_flow.runtime._engine.suspension.dormant import RETRY
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime._operations.cancelled_above import cancelled_above
from durable_flow.runtime.history._slot_ledger import SLOTS
from durable_flow.runtime.history.signals import holds_signals, signals_at
from durable_flow.runtime.hooks._relay import Obstacle

# The `Dormant` cause of steps that every turn wakes, to ask their limit for a slot again.
_EVERY_TURN = "every turn:"
# The `Dormant` cause of steps that are queued behind one of those.
_FOLLOWING = "following:"
# How often the queued steps are woken too, so that they renew their deadlines.
_ROLL_CALL = timedelta(seconds=30)
# From this many records on, the log explains why a workflow is replayed instead of cached.
_EXPENSIVE = 500
# Estimates of memory, in bytes.
_PER_WORKFLOW = 20_000
_PER_WAIT = 8_000


class Policy(Protocol):
    """Which workflows to cache. `WorkflowCache` documents the fields."""

    @property
    def min_records(self) -> int: ...
    @property
    def max_idle(self) -> timedelta: ...
    @property
    def defer_cleanup(self) -> bool: ...


class Keeping:
    """Decides whether to cache a workflow that would suspend, and wakes it in a later turn.

    Attributes:
        stopped: A future that is done when the workflow is cached, or has ended.
    """

    def __init__(
        self,
        replay: Replay,
        steps: Steps,
        idle: IdleCheck,
        policy: Policy,
        answered: Container[str],
    ) -> None:
        self._steps = steps
        self._replay = replay
        self._answered = answered  # the names of the waits whose values the workflow has received
        self._calls = replay.calls
        self._records = replay.records
        self._policy = policy
        self._passive = Passive(replay.calls, idle)
        self.stopped: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._loaded_size: int | None = None
        self._roll_call_at = replay.records.claim.holder.at
        self._continuity: Continuity | None = None  # set when the pass is first cached
        self._obstacle_in_thread: Callable[[Collection[Task]], Obstacle | None] | None = None

    def stop(self, _: object = None) -> None:
        """Resolves `stopped`, because the workflow is cached or has ended."""
        if not self.stopped.done():
            self.stopped.set_result(None)

    def watch_thread(self, find_obstacle: Callable[[Collection[Task]], Obstacle | None]) -> None:
        """Sets the check for code that prevents caching, for a workflow that runs in a thread."""
        # Only one thread's frames can be checked, so a second thread prevents caching.
        if self._obstacle_in_thread is not None:
            self._calls.never_keep()
        self._obstacle_in_thread = find_obstacle

    @property
    def size(self) -> int:
        """An estimate of the bytes that the workflow holds."""
        records = self._records
        if self._loaded_size is None:
            self._loaded_size = _size_of(records.loaded, records.loaded_without_backlog)
            if records.backlog is not None:
                self._loaded_size += records.backlog.size
        waits = self._count_with(())
        new_size = _size_of(records.since, records.since)
        return _PER_WORKFLOW + waits * _PER_WAIT + self._loaded_size + new_size

    # When the workflow is about to suspend

    def keep(self, waits: Mapping[Call, Wait], branches: Collection[Task]) -> bool:
        """Sets the waiting calls aside if the workflow may be cached. Returns whether it may."""
        tasks = {*branches, *(call.task for call in waits)}
        if not self._is_worthwhile(waits.values(), tasks) or not self._is_at_rest():
            return False
        if self._has_obstacle(tasks):
            return False
        causes = [self._cause_of(call, wait) for call, wait in waits.items()]
        if None in causes:
            return False
        for (call, wait), cause in zip(waits.items(), causes, strict=True):
            self._calls.dormant.add(call, wait, cause or "")
        self.stop()
        return True

    def _is_worthwhile(self, waits: Collection[Wait], tasks: Collection[Task]) -> bool:
        """Returns whether a replay is expensive, and a wakeup may come before the eviction."""
        # Count tasks too: one that waits for a signal has no record, but a replay has to create it.
        if max(len(self._records), self._count_with(tasks)) < self._policy.min_records:
            return False
        evicted_at = self._records.claim.now() + self._policy.max_idle
        # Only plain timers count here. A wait for a limit has a `type`, and may end early.
        timers = [wait.due for wait in waits if wait.kind == "time" and not wait.type]
        ends_soon = any(due is None or due <= evicted_at for due in timers)
        return ends_soon or len(timers) < len(waits) + len(self._calls.dormant.calls)

    def _count_with(self, awake: Collection[Task]) -> int:
        """Returns the number of the workflow's tasks: `awake`, plus dormant and resting ones."""
        resting = self._calls.lane.resting
        set_aside = len(self._calls.dormant.tasks) + (0 if resting is None else len(resting.tasks))
        return len(awake) + set_aside

    def _is_at_rest(self) -> bool:
        """Returns whether the replay is over, and only the end of a wait can move the workflow.

            reminder = asyncio.create_task(run.step("remind", remind))  # raises once
            await run.awaiting("paid", bool)

        A cached pass would not retry "remind".
        Test: `test_a_pass_with_a_failed_background_step_is_not_kept`.
        """
        records = self._records
        if keys.CANCEL in records or records.has_former_names:
            return False
        # Only a replay can retry a step that failed in the background.
        if self._replay.failures.in_background():
            return False
        return self._replay.order.log.head is None and not self._calls.lane.timers.pending

    def _has_obstacle(self, tasks: Collection[Task]) -> bool:
        """Returns whether a suspension would run code of the workflow. [RUN-CACHE-SAME]

            async with lock:  # a cached workflow would not release it
                await run.awaiting("paid", bool)

        Test: `test_a_body_whose_code_a_suspension_would_run_is_replayed`.
        """
        obstacle = self._find_obstacle(tasks)
        if obstacle is not None and len(self._records.loaded) >= _EXPENSIVE:
            found = f"each wakeup replays {len(self._records):,} records, because {obstacle.reason}"
            sizes.warn_once(self._replay.workflow, "replay", found, obstacle.remedy)
        return obstacle is not None

    def _find_obstacle(self, tasks: Collection[Task]) -> Obstacle | None:
        if self._obstacle_in_thread is not None:
            return self._obstacle_in_thread(tasks) or self._failure_beside(tasks)
        if self._policy.defer_cleanup:
            return None
        line = self._passive.obstacle_among(tasks)
        deferring = "or give the worker cache=WorkflowCache(defer_cleanup=True)"
        return None if line is None else Obstacle.around(line, deferring)

    def _failure_beside(self, tasks: Collection[Task]) -> Obstacle | None:
        """Prevents caching while parallel branches wait after a failed call.

        The engine has to log a failure that waits for other branches, and only a real suspension
        reveals such a failure.

        Test: `test_twin_a_collected_failure_that_waits_is_logged`.
        """
        has_branches = self._count_with(tasks) > 1
        if has_branches and self._replay.collected.failed:
            reason = "the function waits in parallel after a failed call"
            return Obstacle(reason, "Return `Again` to begin a new history")
        return None

    def _cause_of(self, call: Call, wait: Wait) -> str | None:
        """Returns the `Dormant` cause that ends a wait early, or `None` if it needs a replay."""
        records = self._records
        if wait is call._following:  # pyright: ignore[reportPrivateUsage]
            return _FOLLOWING
        if wait.kind == "value":
            return wait.key
        if wait.kind == "message":
            return keys.INBOX
        if wait.kind == "child":
            is_revived = history.attempt_count(records, wait.key) > 0
            return None if is_revived else records.child_end_key(wait.key)
        if keys.SLEEP + wait.key in records:
            return keys.SLEEP
        if (notice := self._steps.record_that_ends(call.key, wait)) is not None:
            return notice
        return RETRY if wait.due == history.next_attempt_due(records, wait.key) else _EVERY_TURN

    async def mark_history(self) -> None:
        """Records an id for the history, so that `news` can tell it from a recreated one.

            amount = await run.input(int)
            await run.awaiting("paid", bool)  # `delete` and `start` bring another input meanwhile

        The cached pass would go on with the old amount.
        Test: `test_a_kept_pass_does_not_resume_in_a_new_history_with_equal_keys`.
        """
        if keys.CACHED not in self._records:
            await self._records.note(keys.CACHED, self._records.claim.holder.token)
        if self._continuity is None:
            self._continuity = Continuity(self._records)
            self._continuity.remember(self._records.loaded)

    # In a later turn

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None
    ) -> dict[str, object] | None:
        """Returns the records since the last load, or `None` if the workflow has to be replayed.

        `given` is the whole history, if the history came with the turn.
        """
        records = self._records
        if records.deadline is not None and records.deadline <= holder.at:
            return None
        known = len(records.loaded)
        is_next_claim = holder.token == records.claim.holder.token + 1
        continuity = self._continuity
        if continuity is None or not await continuity.holds(holder, given):
            return None
        if given is None:
            news = {key: records[key] for key in records.refreshed} if is_next_claim else {}
            news |= await records.checkpointer.load(holder.workflow, skip=known + len(news))
        else:
            news = {key: given[key] for key in list(given)[known:]}
        has_lost_records = not news.keys() >= records.since.keys()
        if has_lost_records or (not is_next_claim and not self._has_own_values(news)):
            if any(key not in news and key not in records.loaded for key in records.written):
                await continuity.report_loss(holder, given)
            return None
        if keys.CANCEL in news or not all(map(self._is_expected, news)):
            return None
        if await self._is_overtaken_from_above(holder):
            return None
        continuity.remember(given)
        return news

    async def _is_overtaken_from_above(self, holder: Pass) -> bool:
        """Returns whether a deadline has passed, and an ancestor of the workflow is cancelled.

        Clauses: [RUN-CANCEL-ARRIVAL-CHILD]
        """
        records = self._records
        now = holder.at
        dues = (wait.due for wait in self._calls.state.suspended)
        if keys.PARENT not in records or not any(due is not None and due <= now for due in dues):
            return False
        return bool(await cancelled_above(records.checkpointer, holder.workflow, records, now))

    def _has_own_values(self, news: Mapping[str, object]) -> bool:
        """Returns whether the store has the same values as this pass for the last turn's records.

            price = await run.step("quote", quote)  # a failover loses this record
            await run.awaiting("accepted", bool)

        Another worker runs "quote" again, and the cached pass would go on with the lost price.
        Test: `test_a_kept_pass_is_replayed_if_its_lost_record_has_another_value_now`.
        """
        return all(is_same_value(news[key], own) for key, own in self._records.since.items())

    def _is_expected(self, key: str) -> bool:
        if key in self._records.written:
            return True
        if key.startswith((keys.INBOX, keys.ENDED)):
            # A group of children counts its free slots only when its function begins, so replay it.
            return not key.startswith(SLOTS)
        return key in self._answered or bool(self._calls.dormant.waiting_for(key))

    def wake(self, news: Mapping[str, object]) -> None:
        """Resumes a cached pass: wakes the calls that have new records or a passed deadline."""
        self._loaded_size = (self._loaded_size or 0) + _size_of(news, news)
        self.stopped = asyncio.get_running_loop().create_future()
        self._records.extend(news)
        order = self._replay.order
        order.resume_with(news)
        self._calls.continue_kept()
        dormant = self._calls.dormant
        causes = dict.fromkeys(cause for key in news for cause in self._causes_in(key))
        causes[_EVERY_TURN] = None
        if (now := self._records.claim.now()) - self._roll_call_at >= _ROLL_CALL:
            self._roll_call_at = now
            causes[_FOLLOWING] = None
        with_news = [call for cause in causes for call in dormant.waiting_for(cause)]
        for call in with_news:
            call.is_woken_early = True
        overdue = dormant.take_overdue()
        for call in overdue:
            call.is_woken_early = False
        for call in dict.fromkeys([*with_news, *overdue]):
            order.rank_woken(call.key, dormant.calls[call], is_overdue=not call.is_woken_early)
            dormant.restore(call)
            call.go_on()
        dormant.start_timer()

    def _causes_in(self, key: str) -> list[str]:
        if not key.startswith(keys.INBOX):
            return [key]
        if holds_signals(self._records, key):
            signals = signals_at(self._records, key)
            return [next_wait(self._records, signal.key) for signal in signals]
        return [keys.INBOX]


def _size_of(records: Mapping[str, object], counted: Collection[str]) -> int:
    value_bytes = 0
    for key in counted:
        # Skip a record that cannot be decoded: the workflow has not asked for it.
        with suppress(NotParsed):
            value_bytes += thresholds.least_size(records[key])
    return memory_of(len(counted), value_bytes)
