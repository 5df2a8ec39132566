"""Tells the store what this worker serves, so that an operator sees why a workflow does not run.

[RUN-WORK-ANNOUNCE] A named worker announces its limit and function names to a `Roster`: at startup,
    every twenty seconds, also while full, and as inactive once the worker takes no more work.
    `settle` announces nothing. A failure to announce never disturbs the work.
[RUN-WORK-SHARED-NAME] A worker that retires for a replacement of the same name does not announce
    itself as inactive. So the name counts as alive in between.
"""

import asyncio
from collections.abc import Iterable
from datetime import timedelta

from durable_core.contract import Roster, offers
from durable_core.engines.failures import reason_of
from durable_flow.runtime.events import log
from durable_flow.runtime.history._profiles import mark_names, mark_versions
from durable_flow.runtime.worker._loop.routing import Router
from durable_flow.runtime.worker._settings import WorkerSettings

_INTERVAL = 20.0  # seconds between two announcements
# Seconds until a failed announcement is repeated. It is short, because after an outage the worker
# counts as gone until it announces itself.
_RETRY = 5.0
_TIMEOUT = 20.0  # seconds that one announcement may take
_ACTIVE_FOR = timedelta(seconds=3 * _INTERVAL)
_LAST = 1.0  # seconds for which the last announcement may delay the end of the worker


class Announcer:
    """Announces one run of a worker in one queue."""

    def __init__[E](self, settings: WorkerSettings, router: Router[E]) -> None:
        self._settings = settings
        self._router = router
        self._task: asyncio.Task[None] | None = None
        self._is_replaced = False

    def start(self, polling: asyncio.Task[None]) -> None:
        """Announces the worker as active for as long as the task takes turns."""
        store = self._settings.durable
        if self._settings.name and offers(store, Roster):
            self._task = asyncio.create_task(self._announce_during(store, polling))

    def leave_to_replacement(self) -> None:
        """Skips the final "inactive" announcement, because another worker takes over this name."""
        self._is_replaced = True

    @staticmethod
    async def close(announcers: Iterable[Announcer]) -> None:
        """Waits briefly for the final announcements, and cancels those that take longer."""
        tasks: list[asyncio.Task[None]] = [one._task for one in announcers if one._task is not None]
        while tasks:  # cancel repeatedly, since a database driver may keep waiting after one
            await asyncio.wait(tasks, timeout=_LAST)
            tasks = [task for task in tasks if task.cancel()]

    async def _announce_during(self, store: Roster, polling: asyncio.Task[None]) -> None:
        while not polling.done():
            is_stored = await self._announce(store, _ACTIVE_FOR)
            await asyncio.wait((polling,), timeout=_INTERVAL if is_stored else _RETRY)
        if not self._is_replaced:
            await self._announce(store, timedelta(0))

    async def _announce(self, store: Roster, keep: timedelta) -> bool:
        """Announces the worker as active for `keep`, and returns whether that has succeeded."""
        settings = self._settings
        names = mark_versions(self._router.names, self._router.versions)
        names = mark_names(names, settings.queues or ())
        try:
            async with asyncio.timeout(_TIMEOUT):
                await store.announce(settings.name, settings.limit, names, keep)
        except Exception as error:  # the worker's main loop detects and logs outages
            log.debug("the worker could not announce itself: %s", reason_of(error))
            return False
        return True
