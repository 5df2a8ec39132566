"""The page of the schedules, and its forms.

The page refreshes itself, so no address says what a form has done. A schedule's entry shows each
request for as long as that waits, and then its result.
"""

import asyncio
from collections.abc import Mapping
from datetime import UTC
from functools import partial

from starlette.datastructures import FormData, QueryParams

from durable_console._service.actions import backfills, triggers
from durable_console._service.actions.backfills import Field, Period
from durable_console._service.confirmations.schedules import of_stopping_backfill, of_trigger
from durable_console._service.reading import other_queues
from durable_console._service.status.remarks import read_remarks
from durable_console._service.summaries import schedules
from durable_console._service.summaries.schedule_requests import describe_backfill
from durable_console._web.addresses import page_of_schedule
from durable_console._web.forms import Act, required
from durable_console._web.presenters.schedules import BackfillQuestion, SchedulesPage
from durable_console._web.second_press import require_confirmation
from durable_core import Store


class Schedules:
    """The page of schedules. `show` reads its data, and `acts` handle its forms."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # Without the lock, two concurrent clicks would both find no waiting trigger, and start two
        # runs.
        self._triggering = asyncio.Lock()
        self.acts: Mapping[str, Act] = {
            "pause-schedule": partial(self._pause_schedule, paused=True),
            "resume-schedule": partial(self._pause_schedule, paused=False),
            "trigger-schedule": self._trigger,
            "count-backfill-schedule": self._count_backfill,
            "backfill-schedule": self._backfill,
            "stop-backfill-schedule": self._stop_backfill,
        }

    async def show(self, query: QueryParams) -> Mapping[str, object]:
        """Returns the variables of the page's template."""
        reports = await schedules.reports(self._store)
        remarks = await read_remarks(
            self._store, [run.listed for one in reports for run in one.runs]
        )
        own_queue = other_queues.own_queue(self._store)
        question = await self._backfill_question(query) if "backfill" in query else None
        return {"page": SchedulesPage(reports, remarks, own_queue, question)}

    async def _backfill_question(self, query: QueryParams) -> BackfillQuestion:
        period = await self._read_period(query.get("from"), query.get("to"))
        size = await backfills.count(self._store, query["backfill"], period)
        return BackfillQuestion(query["backfill"], *period, size)

    async def _read_period(self, since: object, until: object) -> Period:
        fields = Field("From", str(since or "")), Field("To", str(until or ""))
        return backfills.parse_period(*fields, await self._store.scheduler.now(), UTC)

    async def _pause_schedule(self, form: FormData, *, paused: bool) -> str:
        await schedules.set_paused(self._store, required(form, "name"), paused=paused)
        return page_of_schedule(required(form, "name"))

    async def _trigger(self, form: FormData) -> str:
        name = required(form, "name")
        require_confirmation(form, await of_trigger(self._store, name))
        async with self._triggering:
            await triggers.trigger(self._store, name)
        return page_of_schedule(name)

    async def _count_backfill(self, form: FormData) -> str:
        name = required(form, "name")
        period = await self._read_period(form.get("since"), form.get("until"))
        # Only to refuse an invalid backfill here. The next page counts again.
        await backfills.count(self._store, name, period)
        ends = {"from": period.since.isoformat(), "to": period.until.isoformat()}
        return page_of_schedule(name, backfill=name, **ends)

    async def _backfill(self, form: FormData) -> str:
        name = required(form, "name")
        period = await self._read_period(form.get("since"), form.get("until"))
        size = await backfills.count(self._store, name, period)
        if not size.starts_runs:
            raise ValueError(f"the backfill of {name} would start {describe_backfill(size)}")
        await backfills.request(self._store, name, period)
        return page_of_schedule(name)

    async def _stop_backfill(self, form: FormData) -> str:
        name = required(form, "name")
        require_confirmation(form, await of_stopping_backfill(self._store, name))
        if await backfills.stop(self._store, name) is None:
            raise ValueError(backfills.describe_late_stop(name))
        return page_of_schedule(name)
