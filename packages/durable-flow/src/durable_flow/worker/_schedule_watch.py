"""Warns of schedules that are gone or sleep too long. No pass of theirs would come to say so."""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Collection
from contextlib import asynccontextmanager
from typing import Never

from durable_core import Durable, status
from durable_core.contract import Catalog, Listed, offers
from durable_core.events import log

# A package comes before its modules, or two threads that import them can deadlock.
from durable_flow import schedule as schedule
from durable_flow.schedule._listing import describe_schedule, listed_schedules
from durable_flow.schedule._oversleeping import warn_of_oversleeping

_INTERVAL = 20.0  # seconds between two checks of the declared schedules
_CHECKS_PER_SURVEY = 180  # a survey reads all schedules, and each customer may have one


class ScheduleWatch:
    """Only reads: a schedule that was lost looks like one that an operator has deleted."""

    def __init__(self, durable: Durable[Never], declared: Collection[str]) -> None:
        self._durable = durable
        self._declared = declared
        self._gone: set[str] = set()

    @asynccontextmanager
    async def running(self, *, is_first: bool) -> AsyncGenerator[None]:
        """Checks in the background. A command's first process begins with a survey."""
        task = asyncio.create_task(self._repeat(needs_survey=is_first))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task], timeout=1)

    async def _repeat(self, *, needs_survey: bool) -> None:
        while True:
            # By the machine's clock, so that processes that live briefly take their turns too.
            number, elapsed = divmod(time.monotonic(), _INTERVAL)
            await sleep(_INTERVAL - elapsed)
            try:
                await self.check_declared()
                if needs_survey or number % _CHECKS_PER_SURVEY == 0:
                    await self.survey()
                    needs_survey = False
            except Exception as error:  # the worker reports a store that is unavailable
                log.debug("the schedules could not be checked: %r", error)

    async def check_declared(self) -> None:
        """Checks the schedules of the worker's jobs and settings."""
        for workflow in self._declared:
            if offers(self._durable, Catalog):
                listed = await status(self._durable, workflow)
                exists = listed is not None
                if listed is not None:
                    await self._check_next_run(listed)
            else:
                exists = bool(await self._durable.checkpointer.load(workflow))
            if exists:
                self._gone.discard(workflow)
            elif workflow not in self._gone:
                self._gone.add(workflow)
                log.warning(
                    "%s is gone, and starts no more runs: it was deleted, or the store has lost "
                    "its data. To create it again, restart a worker that declares it",
                    workflow,
                )

    async def survey(self) -> None:
        """Checks the next run of each schedule in the worker's queue."""
        if offers(self._durable, Catalog):
            async for listed in listed_schedules(self._durable):
                if not listed.other_queue:
                    await self._check_next_run(listed)

    async def _check_next_run(self, listed: Listed) -> None:
        schedule = await describe_schedule(self._durable, listed)
        now = await self._durable.scheduler.now()
        if schedule.next_run is not None and schedule.is_oversleeping(now):
            warn_of_oversleeping(schedule.name, schedule.next_run)
