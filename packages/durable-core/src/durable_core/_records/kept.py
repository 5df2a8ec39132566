"""`KeptRecords`: the records of a workflow that the worker's cache keeps between two turns."""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Protocol

from durable_core import keys
from durable_core._records.continuity import Continuity
from durable_core._records.memory import memory_of
from durable_core._records.records import Records
from durable_core._values.plain_form import is_same_value
from durable_core.backend import _sizes, sizes
from durable_core.contract import Pass, Wait
from durable_core.errors import NotParsed
from durable_core.hooks._relay import Obstacle

_EXPENSIVE = 500  # the length of history at which the log explains why a workflow is replayed
# Estimates of memory, in bytes.
_PER_WORKFLOW = 20_000
_PER_WAIT = 8_000


class Policy(Protocol):
    """Which workflows to keep. `WorkflowCache` documents the fields."""

    @property
    def min_records(self) -> int: ...
    @property
    def max_idle(self) -> timedelta: ...
    @property
    def defer_cleanup(self) -> bool: ...


class KeptRecords:
    """Says whether the records of a pass are worth keeping, and later what has been added."""

    def __init__(self, records: Records, policy: Policy) -> None:
        self._records = records
        self._policy = policy
        self._loaded_size: int | None = None
        self._continuity: Continuity | None = None  # once the pass is kept

    def size(self, waits: int) -> int:
        """Returns an estimate of the bytes that a workflow with so many waits holds."""
        records = self._records
        if self._loaded_size is None:
            self._loaded_size = _size_of(records.loaded, records.loaded_without_backlog)
            if records.backlog is not None:
                self._loaded_size += records.backlog.size
        new_size = _size_of(records.since, records.since)
        return _PER_WORKFLOW + waits * _PER_WAIT + self._loaded_size + new_size

    # When the workflow is about to suspend

    @property
    def is_long(self) -> bool:
        """Whether a replay is expensive."""
        return len(self._records) >= self._policy.min_records

    def may_end_in_time(self, wait: Wait) -> bool:
        """Returns whether a wait may end before the cache evicts the workflow."""
        if wait.kind != "time" or wait.type or wait.due is None:  # that for a limit has a type
            return True
        return wait.due <= self._records.claim.now() + self._policy.max_idle

    def report(self, obstacle: Obstacle) -> None:
        """Logs why a long workflow is replayed, once for each function."""
        records = self._records
        if len(records.loaded) >= _EXPENSIVE:
            found = f"each wakeup replays {len(records):,} records, because {obstacle.reason}"
            sizes.warn_once(records.workflow, "replay", found, obstacle.remedy)

    async def mark_history(self) -> None:
        """Gives the history an id, by which `news` tells it from a later one with equal keys.

            amount = await run.input(int)
            await run.awaiting("paid", bool)  # `delete` and `start` bring another input meanwhile

        The kept pass would go on with the old amount.
        Test: `test_a_kept_pass_does_not_resume_in_a_new_history_with_equal_keys`.
        """
        if keys.CACHED not in self._records:
            await self._records.note(keys.CACHED, self._records.claim.holder.token)
        if self._continuity is None:
            self._continuity = Continuity(self._records)
            self._continuity.remember(self._records.loaded)

    # In a later turn

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None, is_expected: Callable[[str], bool]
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
        if keys.CANCEL in news or not all(map(is_expected, news)):
            return None
        continuity.remember(given)
        return news

    def _has_own_values(self, news: Mapping[str, object]) -> bool:
        """Returns whether the store has the same values as this pass for the last turn's records.

            price = await run.step("quote", quote)  # a failover loses this record
            await run.awaiting("accepted", bool)

        Another worker runs "quote" again, and the kept pass would go on with the lost price.
        Test: `test_a_kept_pass_is_replayed_if_its_lost_record_has_another_value_now`.
        """
        return all(is_same_value(news[key], own) for key, own in self._records.since.items())

    def extend(self, news: Mapping[str, object]) -> None:
        """Begins another turn, with what `news` has returned."""
        self._loaded_size = (self._loaded_size or 0) + _size_of(news, news)
        self._records.extend(news)


def _size_of(records: Mapping[str, object], counted: Collection[str]) -> int:
    value_bytes = 0
    for key in counted:
        with suppress(NotParsed):  # the workflow has not asked for it
            value_bytes += _sizes.least_size(records[key])
    return memory_of(len(counted), value_bytes)
