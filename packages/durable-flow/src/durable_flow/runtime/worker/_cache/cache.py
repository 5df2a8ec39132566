"""The waiting workflows that one run of a worker keeps in memory.

[RUN-CACHE] A worker keeps a waiting workflow with a long history in memory, without the claim, and
    resumes from memory when the workflow is delivered again. The cache is bounded by count, bytes
    and time. A workflow leaving the cache, at the latest when the worker ends, gets `Suspended` and
    writes nothing. `settle` and the tools for tests always replay.
[RUN-CACHE-PACED] However many workflows leave the cache together, only a few do in one round of the
    event loop.
"""

import asyncio
import math
from asyncio.tasks import sleep
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from weakref import WeakSet

from durable_core.contract import Turn
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime.run.caching import WorkflowCache
from durable_flow.runtime.worker._cache.affinity import Preferences
from durable_flow.runtime.worker._cache.backlogs import Backlogs
from durable_flow.runtime.worker._settings import WorkerSettings, queue_of_pass

# How many seconds a new turn waits for the store to confirm the pause that ended the previous turn
# of its workflow.
_PAUSING = 1.0
_EVICTIONS_PER_ROUND = 8  # in one iteration of the event loop


@dataclass(frozen=True, slots=True)
class _Entry:
    active: WorkerPass
    size: int
    expires: float
    queue: str | None


class Cache:
    """Keeps the passes of waiting workflows in memory between turns, if it has a `policy`."""

    def __init__(self, settings: WorkerSettings, policy: WorkflowCache | None) -> None:
        self.policy: WorkflowCache | None = policy
        self.queues: set[str | None] = set()  # the queues of all passes that were ever cached
        self.backlogs: Backlogs = Backlogs(settings)  # used even without a policy
        self._settings = settings
        self._preferences = Preferences(settings)
        self._entries: dict[str, _Entry] = {}  # the oldest first
        self._resumed: WeakSet[WorkerPass] = WeakSet()  # the passes that are past their first turn
        self._size = 0
        self._expired_until = -math.inf
        self._pausing: dict[str, asyncio.Future[None]] = {}
        self._evictions: set[asyncio.Task[None]] = set()
        self._next_trim: asyncio.Handle | None = None

    @contextmanager
    def pausing(self, workflow: str) -> Generator[None]:
        """Makes the workflow's next turn wait in `take` until this block has ended.

        That turn may arrive before the store has replied to the pause, and so before `put`.
        """
        paused = self._pausing[workflow] = asyncio.get_running_loop().create_future()
        try:
            yield
        finally:
            paused.set_result(None)
            if self._pausing.get(workflow) is paused:
                del self._pausing[workflow]

    def ask_for_next(
        self, turn: Turn, active: WorkerPass, *, records: int, other_turns: int
    ) -> None:
        """Asks the store to deliver a workflow that `put` will cache to this worker again.

        Clauses: [RUN-CACHE-STAYS]
        """
        policy = self.policy
        if policy is not None and active.kept_size <= policy.max_bytes:
            if active not in self._resumed and len(active.records.loaded) >= policy.min_records:
                self._preferences.note_takeover()
            store = active.records.claim.store
            self._preferences.ask(
                store, turn, policy.max_idle, records=records, other_turns=other_turns
            )

    def put(self, workflow: str, active: WorkerPass) -> None:
        """Caches a pass whose turn has ended, and evicts the oldest if the cache is too full."""
        policy = self.policy
        self._evict_entry(workflow)
        size = active.kept_size
        if policy is None or size > policy.max_bytes:
            self.evict(active)
            return
        expires = self._settings.monotonic() + policy.max_idle.total_seconds()
        self._entries[workflow] = _Entry(active, size, expires, queue_of_pass.get())
        self._size += size
        self.queues.add(queue_of_pass.get())
        self._trim()

    async def take(self, turn: Turn) -> tuple[WorkerPass, Mapping[str, object]] | None:
        """Removes and returns the workflow's cached pass, with the records added since.

        Returns `None` if no pass is cached, or if it cannot resume and has been evicted.
        """
        workflow = turn.holder.workflow
        if (paused := self._pausing.get(workflow)) is not None:
            await asyncio.wait([paused], timeout=_PAUSING)
        entry = self._remove(workflow)
        if entry is None:
            return None
        active = entry.active
        self._resumed.add(active)
        # A pass is bound to the store's view of one queue, so it cannot resume in another.
        has_moved = entry.queue != queue_of_pass.get()
        news = None
        try:
            # after a failure or a lease expiry the worker has to read the whole history
            if turn.delivery.attempt == 1 and not turn.delivery.lapses and not has_moved:
                with suppress(Exception):  # the replay will meet this error and report it
                    news = await active.news(turn.holder, turn.records)
        finally:
            if news is None:
                # Wait for the eviction: the replay may need a lock that the old pass holds.
                await active.evict()
        return None if news is None else (active, news)

    def evict(self, active: WorkerPass) -> None:
        """Ends a cached pass in a background task, by suspending it."""
        task = asyncio.create_task(active.evict())
        self._evictions.add(task)
        task.add_done_callback(self._evictions.discard)

    def expire(self) -> None:
        """Evicts the passes that have waited too long."""
        self._expired_until = self._settings.monotonic()
        self.backlogs.expire(self._expired_until)
        self._trim()

    def _trim(self) -> None:
        """Evicts some of the oldest passes, and more in the next round of the loop if needed."""
        if self._next_trim is not None:
            self._next_trim.cancel()
            self._next_trim = None
        for _ in range(_EVICTIONS_PER_ROUND):
            if not self._must_evict():
                return
            self._evict_entry(next(iter(self._entries)))
        self._next_trim = asyncio.get_running_loop().call_soon(self._trim)

    def _must_evict(self) -> bool:
        policy = self.policy
        if policy is None or not self._entries:
            return False
        if len(self._entries) > policy.max_workflows or self._size > policy.max_bytes:
            return True
        return next(iter(self._entries.values())).expires <= self._expired_until

    async def clear(self) -> None:
        """Evicts all passes, and waits for the passes to end."""
        while self._entries:
            for workflow in list(islice(self._entries, _EVICTIONS_PER_ROUND)):
                self._evict_entry(workflow)
            await sleep(0)
        if self._evictions:
            await asyncio.wait(self._evictions)

    def _remove(self, workflow: str) -> _Entry | None:
        entry = self._entries.pop(workflow, None)
        if entry is None:
            return None
        self._size -= entry.size
        return entry

    def _evict_entry(self, workflow: str) -> None:
        if (entry := self._remove(workflow)) is not None:
            self.evict(entry.active)
