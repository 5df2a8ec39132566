"""Takes the turns of several queues, which share a worker's slots.

[RUN-QUEUES-FAIR] Among the queues that have work, a free slot goes to the one that holds the
    fewest. Queues that hold equally many take turns.
[RUN-QUEUES-FULL] A turn that gets no slot within a moment is put back for other workers, with its
    position and its counts.

A queue is *busy* while it may have work. Free slots are reserved for the busy queues, and each asks
the store for as many turns as it has slots. Any other queue waits at the store without a
reservation, so the worker may be full when its turns arrive. The only busy queue does the same,
which makes it as cheap as a worker's only queue. So that a burst in all queues is not mostly put
back, such a call asks for an equal share, and for twice as much each time that it gets it. A queue
with cached workflows asks for all room, or other workers would get their wakeups. [AFF-ROOM]
"""

import asyncio
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Protocol

from durable_core.contract import Affinity, QueueViews, Turn, offers
from durable_core.engines.failures import log, reason_of
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime.worker._loop.queues import ServedQueue

# A tiny wait for `begin`. With no wait at all, the store would ignore which workers have the
# workflows in their caches. [AFF-ONLY]
_GLANCE = timedelta(microseconds=100)
_MOMENT = 0.05  # seconds that taken turns wait for slots, before they are put back
_PUTTING_BACK = 5.0  # seconds allowed for putting a turn back, which may delay a shutdown
# The most slots reserved for one queue. It bounds the work of `share` if the worker's limit is
# huge.
_MOST_RESERVED = 250


class Taker[E](Protocol):
    """The part of `Loop` that `SharedSlots` uses. `Loop` documents the members."""

    @property
    def is_taking(self) -> bool: ...

    @property
    def room(self) -> int: ...

    async def begin(
        self, queue: ServedQueue[E], room: int, wait: timedelta, *, is_starting: bool
    ) -> Sequence[Turn] | None: ...

    def caches_in(self, queue: ServedQueue[E]) -> bool: ...

    def start(self, queue: ServedQueue[E], turn: Turn, sent: float) -> None: ...

    async def check_at_startup(self, queue: ServedQueue[E]) -> None: ...


class SharedSlots[E]:
    """Divides the free slots. `portion` is how many turns one `begin` asks for at most."""

    def __init__(self, loop: Taker[E], queues: Sequence[ServedQueue[E]], portion: int) -> None:
        self._loop = loop
        self._portion = portion
        # The free slots reserved for each busy queue. On a tie, the queue that comes first here
        # gets the next slot.
        self._reserved = dict.fromkeys(queues, 0)
        self._got_slot = {queue: asyncio.Event() for queue in queues}

    def share(self) -> None:
        """Divides the free slots among the busy queues. Call it when their number changes."""
        reserved = self._reserved
        room = self._loop.room
        # A supervisor has lowered how many passes the worker may take, so divide the slots anew.
        if sum(reserved.values()) > room:
            reserved.update(dict.fromkeys(reserved, 0))
        free = room - sum(reserved.values())
        while free > 0 and reserved:
            queue = min(reserved, key=self._slots_of)
            if reserved[queue] >= _MOST_RESERVED:
                return
            count = free if len(reserved) == 1 else 1
            reserved[queue] = reserved.pop(queue) + count
            free -= count
            self._got_slot[queue].set()

    def _slots_of(self, queue: ServedQueue[E]) -> int:
        return queue.held + self._reserved[queue]

    async def poll(self, queue: ServedQueue[E]) -> None:
        """Takes the turns of one queue, for as long as the worker takes any."""
        queue.enter()
        settings = queue.settings
        glance = _GLANCE if offers(settings.durable, Affinity) else timedelta(0)
        # Ask for at least two turns: a full reply counts as a backlog, which a single turn is not.
        wanted = equal_share = max(settings.limit // len(self._got_slot), 2)
        is_starting = True
        while self._loop.is_taking:
            if queue in self._reserved:
                await self._wait_for_slot(queue)
            is_competing = queue in self._reserved and len(self._reserved) > 1
            if is_competing:
                room, wait = self._reserved[queue], glance
            else:
                self._release(queue)
                room, wait = max(self._loop.room, 1), settings.lease / 3
                if not self._loop.caches_in(queue):
                    room = min(room, wanted)
            limit = min(room, self._portion)
            sent = settings.monotonic()
            taken = await self._loop.begin(queue, limit, wait, is_starting=is_starting)
            if taken is None or not await self._start_or_put_back(queue, taken, sent):
                continue
            # A store may return fewer turns than it has, so a backlog ends with an empty reply.
            has_more = bool(taken) if is_competing else len(taken) == limit
            wanted = max(2 * len(taken), wanted if has_more else equal_share)
            if not has_more:
                self._release(queue)
                if is_starting:
                    is_starting = False
                    await self._loop.check_at_startup(queue)

    async def _wait_for_slot(self, queue: ServedQueue[E]) -> None:
        """Makes a queue busy, and returns when a slot is reserved for it."""
        self._reserved.setdefault(queue, 0)
        self.share()
        while not self._reserved[queue]:
            self._got_slot[queue].clear()
            await self._got_slot[queue].wait()

    def _release(self, queue: ServedQueue[E]) -> None:
        """Marks a queue as no longer busy, and gives its reserved slots to the others."""
        self._reserved.pop(queue, None)
        self.share()

    async def _start_or_put_back(
        self, queue: ServedQueue[E], taken: Sequence[Turn], sent: float
    ) -> bool:
        """Starts the turns that get a slot in time, and returns whether all of them did.

        The others are put back into the queue.
        """
        left = deque(taken)
        try:
            if len(left) <= self._reserved.get(queue, 0):  # fast path: no need to wait
                self._start_reserved(queue, left, sent)
                return True
            with suppress(TimeoutError):
                async with asyncio.timeout(_MOMENT):
                    while left:
                        await self._wait_for_slot(queue)
                        self._start_reserved(queue, left, sent)
        finally:  # even if a shutdown cancels this task
            if left:
                await until_done(asyncio.create_task(_put_back(queue, left)), lambda: None)
        return not left

    def _start_reserved(self, queue: ServedQueue[E], left: deque[Turn], sent: float) -> None:
        while left and self._reserved[queue]:
            self._reserved[queue] -= 1
            self._loop.start(queue, left.popleft(), sent)


async def _put_back[E](queue: ServedQueue[E], turns: Sequence[Turn]) -> None:
    store = queue.settings.durable
    assert offers(store, QueueViews)

    async def put_back(turn: Turn) -> None:
        try:
            async with asyncio.timeout(_PUTTING_BACK):
                await store.put_back(turn)
        except Exception as error:
            log.warning(
                "%s: this worker is full and could not put it back, so it waits for its lease: %s",
                turn.holder.workflow,
                reason_of(error),
            )

    async with asyncio.TaskGroup() as group:
        for turn in turns:
            group.create_task(put_back(turn))
