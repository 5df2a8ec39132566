"""`Watch`: decides which passes of a worker poll the store, with a bounded number of calls."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar, copy_context
from datetime import timedelta
from typing import Protocol

from durable_core.contract import RecordSearch
from durable_core.engines.stores import agrees_with_load

_POLL = 0.5  # the most seconds between two rounds of polling
_PATIENCE = 5.0  # seconds for the replies to the searches
# How many passes take their turn to poll in one round, without any sign of a new record.
_IN_TURN = 50
_SEARCHES = 10  # the most searches of the store in one round


def interval_for(lease: timedelta) -> float:
    """Returns the seconds between two rounds of polling."""
    return min(_POLL, lease.total_seconds() / 20)


class Watched(Protocol):
    """A pass that `Watch` can ask to poll the store. `Listening` documents the members."""

    @property
    def is_listening(self) -> bool: ...
    @property
    def is_waiting(self) -> bool: ...
    @property
    def is_cancellable(self) -> bool: ...
    @property
    def must_poll(self) -> bool: ...
    def signs(self) -> Iterable[tuple[str, str]]: ...
    def poll_soon(self) -> None: ...


class Watch:
    """Tells passes when to poll the store, from a task in the context that created the watch.

        await run.step("render", render, cancellable=True)  # in many workflows of one worker

    If each pass polled, the load on the store would grow with the number of passes. So waiting
    passes take turns, and another pass polls only if a search finds a *sign*: a record that
    suggests that a poll would find something. A cancellation is always found that way. Anything
    else may arrive without a sign.
    Tests: `test_only_the_cancelled_workflow_reads_its_records`, `test_many_waits_cost_few_calls`.
    """

    def __init__(self, checkpointer: object) -> None:
        self.checkpointer = checkpointer
        self._search = (
            checkpointer if agrees_with_load(checkpointer, "having", RecordSearch) else None
        )
        self._context = copy_context()
        # The watched passes, from the least to the most recently polled.
        self._passes: dict[Watched, None] = {}
        self._task: asyncio.Task[None] | None = None

    def add(self, watched: Watched, interval: float) -> None:
        """Watches a listening pass. All passes of a worker have the same interval, in seconds."""
        self._passes[watched] = None
        if self._task is None:
            self._task = asyncio.Task(self._watch(interval), context=self._context)

    def remove(self, watched: Watched) -> None:
        """Stops watching a pass."""
        self._passes.pop(watched, None)

    def close(self) -> list[asyncio.Task[None]]:
        """Cancels and returns the watching task, if any."""
        task = self._task
        self._task = None
        if task is None:
            return []
        task.cancel()
        return [task]

    async def _watch(self, interval: float) -> None:
        is_for_all = False
        while self._passes:
            await sleep(interval)
            await self._look(is_for_all=is_for_all)
            is_for_all = not is_for_all
        self._task = None

    async def _look(self, *, is_for_all: bool) -> None:
        """Runs one round of polling.

        The passes that poll only for a cancellation are included only with `is_for_all`, which is
        true in every second round.
        """
        passes = self._passes = {one: None for one in self._passes if one.is_listening}
        first = [one for one in passes if one.is_waiting][:_IN_TURN]
        polling = dict.fromkeys([*first, *(one for one in passes if one.must_poll)])
        others = [one for one in passes if one not in polling and (is_for_all or one.is_waiting)]
        self._poll(polling)
        if not await self._poll_by_signs(others):
            cancellable = (one for one in others if is_for_all and one.is_cancellable)
            self._poll([*others[:_IN_TURN], *cancellable])  # [RUN-STEP-CANCELLABLE]

    async def _poll_by_signs(self, passes: list[Watched]) -> bool:
        """Has those passes poll for which a search of the store finds a relevant record.

        Returns whether the store could be searched.
        """
        if self._search is None:
            return False
        by_key: dict[str, dict[str, list[Watched]]] = {}
        with suppress(Exception):  # the heartbeat reports an outage
            for one in passes:
                for workflow, key in one.signs():
                    by_key.setdefault(key, {}).setdefault(workflow, []).append(one)
            async with asyncio.timeout(_PATIENCE):
                for key in sorted(by_key, key=lambda key: -len(by_key[key]))[:_SEARCHES]:
                    for workflow in await self._search.having(key, list(by_key[key])):
                        self._poll(by_key[key][workflow])
            return True
        return False

    def _poll(self, passes: Iterable[Watched]) -> None:
        for one in filter(self._passes.__contains__, passes):
            self._passes[one] = self._passes.pop(one)
            one.poll_soon()


shared_watch: ContextVar[Watch | None] = ContextVar("durable_watch", default=None)
"""The watch of the worker which runs the pass."""
