"""A worker's background task: restores its declared schedules, and warns of any that oversleep.

A schedule that is deleted or asleep has no pass in which it could notice that itself.
"""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Collection, Generator
from contextlib import asynccontextmanager, contextmanager
from typing import Never

from durable_core import Durable
from durable_core.contract import Catalog, offers
from durable_flow.runtime.events import log
from durable_flow.schedule._keeping import Declaration
from durable_flow.schedule._listing import describe_schedule, listed_schedules
from durable_flow.schedule._oversleeping import warn_of_oversleeping

_INTERVAL = 20.0  # seconds between two checks of the declared schedules
# Survey only once in this many checks, since that reads all schedules, and each customer may have
# one.
_CHECKS_PER_SURVEY = 180


class ScheduleWatch:
    """Watches the schedules of a worker, which has a store for each of its queues."""

    def __init__(
        self, stores: Collection[Durable[Never]], declared: Collection[Declaration]
    ) -> None:
        self._stores = stores
        self._declared = declared

    @asynccontextmanager
    async def running(self, *, is_first: bool) -> AsyncGenerator[None]:
        """Checks in the background during a block. With `is_first`, it begins with a `survey`."""
        task = asyncio.create_task(self._repeat(needs_survey=is_first))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task], timeout=1)

    async def _repeat(self, *, needs_survey: bool) -> None:
        while True:
            # Count by the machine's clock, and not from the start, so that short-lived processes
            # check too.
            number, elapsed = divmod(time.monotonic(), _INTERVAL)
            await sleep(_INTERVAL - elapsed)
            for declaration in self._declared:
                with _surviving_errors():
                    await declaration.mend()
            if needs_survey or number % _CHECKS_PER_SURVEY == 0:
                with _surviving_errors():
                    for store in self._stores:
                        await survey(store)
                    needs_survey = False


async def survey(store: Durable[Never]) -> None:
    """Checks the next run of each schedule in the store's queue."""
    if not offers(store, Catalog):
        return
    async for listed in listed_schedules(store):
        if listed.other_queue:
            continue
        described = await describe_schedule(store, listed)
        now = await store.scheduler.now()
        if described.next_run is not None and described.is_oversleeping(now):
            warn_of_oversleeping(described.name, described.next_run)


@contextmanager
def _surviving_errors() -> Generator[None]:
    try:
        yield
    except Exception as error:  # the worker itself reports an unavailable store
        log.debug("the schedules could not be checked: %r", error)
