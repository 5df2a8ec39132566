"""Takes the turns of a worker that ends when it has nothing to do.

[RUN-WORK-BURST] In a burst, a worker ends once no pass of its own is running, and none of its
    queues has anything due. While a pass runs, free slots take whatever becomes due. If the store
    does not answer while no pass is running, the worker ends with an error. A workflow that has
    crashed its process does not wait until the worker has been up for a while.
[RUN-WORK-BURST-PURGE] A burst that is given a retention deletes all expired workflows before it
    ends. A store alone would delete only some in so short a time.

Reason for RUN-WORK-BURST: A burst may never last long enough for RUN-WORK-SUSPECT, so such a
workflow would neither run nor fail.
"""

import asyncio
import math
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta

from durable_core.contract import Catalog, Durable, offers
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._loop.loop import Loop
from durable_flow.runtime.worker._loop.queues import ServedQueue

_PAUSE = 0.2  # seconds between two searches that find nothing


class Burst:
    """Polls the queues for a worker that ends when it is idle.

    It makes one request for due workflows at a time, so that none is in flight when the worker
    ends.

    Attributes:
        may_end: While this is false, an idle worker goes on searching.
        is_idle: The latest search has found nothing, and no pass was running.
    """

    def __init__(self, *, may_end: bool, retention: timedelta | None = None) -> None:
        self.may_end: bool = may_end
        self.is_idle: bool = False
        self._retention = retention  # set to `None` after the purge
        self._served_at: dict[str | None, float] = {}  # when each queue last got a turn

    async def take_turns[E](self, loop: Loop[E], queues: Sequence[ServedQueue[E]]) -> None:
        """Returns when the burst is over."""
        for queue in queues:
            await loop.check_at_startup(queue)
        while loop.is_taking:
            # Read both before the search: a pass that ends during the search, in this process or
            # another, may make more work due.
            was_idle = loop.turn_count == 0 and loop.room > 0
            may_end = self.may_end
            has_started = await self._start_due(loop, queues)
            if was_idle and not has_started and self._retention is not None:
                await _purge(queues[0].settings.durable, self._retention)
                self._retention = None
                continue  # work may have become due meanwhile
            self.is_idle = was_idle and not has_started
            if self.is_idle and may_end:
                return
            if not has_started:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_PAUSE):
                        await loop.wait_for_one_turn()

    async def _start_due[E](self, loop: Loop[E], queues: Sequence[ServedQueue[E]]) -> bool:
        """Offers each queue its share of the free slots, and returns whether any has used it."""
        has_started = False
        for place, queue in enumerate(sorted(queues, key=self._rank)):
            share = math.ceil(loop.room / (len(queues) - place))
            if share <= 0:
                break
            queue.enter()
            sent = queue.settings.monotonic()
            for turn in await loop.begin(queue, share, timedelta(0), is_starting=False) or ():
                loop.start(queue, turn, sent)
                self._served_at[queue.name] = sent
                has_started = True
        return has_started

    def _rank[E](self, queue: ServedQueue[E]) -> tuple[int, float]:
        """Sorts first the queue with the fewest slots, then the one that was served longest ago.

        Clauses: [RUN-QUEUES-FAIR]
        """
        return queue.held, self._served_at.get(queue.name, -math.inf)


async def _purge[E](store: Durable[E], retention: timedelta) -> None:
    if not offers(store, Catalog):
        return
    try:
        await store.sweep(await store.scheduler.now() - retention)
    except Exception as error:  # the next search finds out whether the store is unavailable
        log.warning("expired workflows could not be deleted: %r", error)
