"""Looks for the cancellation of all workflows that run a cancellable step, in one store call.

On a store without `RecordSearch`, each of their passes polls by itself.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from contextvars import ContextVar, copy_context
from typing import Protocol

from durable_core import keys
from durable_core.contract import RecordSearch, offers

_PATIENCE = 5.0  # seconds for the reply to a search


class Watched(Protocol):
    """A pass that runs a cancellable step."""

    workflow: str

    @property
    def must_poll(self) -> bool:
        """Whether it has a reason to poll that the store does not know of."""
        ...

    async def poll(self) -> None:
        """Reads the new records, and stops the steps if the workflow is cancelled."""


class CancellationWatch:
    """Has a pass poll the store when its workflow may have been cancelled.

    Its tasks run in the context in which it was made.

        await run.step("render", render, cancellable=True)  # in many workflows of one worker

    If each pass polled, the load on the store would grow with their number. So one search finds the
    cancelled workflows, and only their passes poll. If the search fails, all passes poll.
    Test: `test_only_the_cancelled_workflow_reads_its_records`.
    """

    def __init__(self, checkpointer: object) -> None:
        self.checkpointer = checkpointer
        self._search = _search_of(checkpointer)
        self._context = copy_context()
        self._polls: dict[Watched, asyncio.Task[None] | None] = {}  # the last one of each pass
        self._task: asyncio.Task[None] | None = None

    def add(self, watched: Watched, interval: float) -> None:
        """Begins to watch a pass. All passes of a worker have the same interval, in seconds."""
        self._polls[watched] = None
        if self._task is None:
            self._task = self._context.run(asyncio.create_task, self._watch(interval))

    def remove(self, watched: Watched) -> None:
        """Stops watching a pass."""
        if (poll := self._polls.pop(watched)) is not None:
            poll.cancel()

    def close(self) -> list[asyncio.Task[None]]:
        """Cancels the task that watches, and returns it if there is one."""
        task = self._task
        self._task = None
        if task is None:
            return []
        task.cancel()
        return [task]

    async def _watch(self, interval: float) -> None:
        while self._polls:
            await asyncio.sleep(interval)
            self._begin_polls([one for one in self._polls if one.must_poll])
            cancelled = await self._find_cancelled({one.workflow for one in self._polls})
            self._begin_polls([one for one in self._polls if one.workflow in cancelled])
        self._task = None

    async def _find_cancelled(self, workflows: set[str]) -> Collection[str]:
        """Returns the workflows that are cancelled, or all if the store does not say."""
        if self._search is not None and workflows:
            with suppress(Exception):  # the heartbeat reports an outage
                async with asyncio.timeout(_PATIENCE):
                    return set(await self._search.having(keys.CANCEL, list(workflows)))
        return workflows

    def _begin_polls(self, passes: list[Watched]) -> None:
        for watched in passes:
            last = self._polls[watched]
            if last is None or last.done():
                self._polls[watched] = asyncio.create_task(watched.poll())


def _search_of(checkpointer: object) -> RecordSearch | None:
    """Returns the checkpointer, unless a subclass changes `load` and only inherits `having`.

        class Tenant(MemoryCheckpointer):
            async def load(self, workflow, *, skip=0): ...  # reads from somewhere else

    The inherited search would miss the cancellation, and a cancellable step would keep running.
    Test: `test_a_subclass_with_its_own_load_is_not_searched_for_cancellations`.
    """
    for kind in type(checkpointer).__mro__:
        if "having" in vars(kind):
            return checkpointer if offers(checkpointer, RecordSearch) else None
        if "load" in vars(kind):
            break
    return None


shared_watch: ContextVar[CancellationWatch | None] = ContextVar("durable_watch", default=None)
"""That of the worker which runs the pass."""
