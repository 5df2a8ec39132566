"""The page of the schedules, and its forms."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial

from starlette.datastructures import FormData, QueryParams

from durable_console._service.actions import triggers
from durable_console._service.reading import other_queues
from durable_console._service.status.remarks import read_remarks
from durable_console._service.summaries import schedules
from durable_console._web.addresses import page_of_schedule
from durable_console._web.forms import Act, required
from durable_console._web.presenters.schedules import BackfillQuestion, SchedulesPage
from durable_core import Store
from durable_flow.inputs import parse_time


class Schedules:
    """`show` reads the page, and `acts` handle its forms."""

    def __init__(self, store: Store) -> None:
        self._store = store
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
        outlook = triggers.OUTLOOK.get(query.get("overlap", ""), "")
        requested = {
            "trigger": f"The run is requested. {outlook}",
            "backfill": "The backfill is requested, and starts when a worker is free.",
            "stop": "The stop is requested. Runs that have been started continue.",
        }.get(query.get("done", ""))
        reports = await schedules.reports(self._store)
        remarks = await read_remarks(
            self._store, [run.listed for one in reports for run in one.runs]
        )
        own_queue = other_queues.own_queue(self._store)
        question = await self._backfill_question(query) if "backfill" in query else None
        return {"page": SchedulesPage(reports, remarks, requested, own_queue, question)}

    async def _backfill_question(self, query: QueryParams) -> BackfillQuestion:
        now = await self._store.scheduler.now()
        since, until = (parse_time(query.get(end, ""), now, zone=UTC) for end in ("from", "to"))
        size = await schedules.count_backfill(self._store, query["backfill"], since, until)
        return BackfillQuestion(query["backfill"], since, until, size)

    async def _pause_schedule(self, form: FormData, *, paused: bool) -> str:
        await schedules.set_paused(self._store, required(form, "name"), paused=paused)
        return page_of_schedule(required(form, "name"))

    async def _trigger(self, form: FormData) -> str:
        _, overlap = await triggers.trigger(self._store, required(form, "name"))
        return page_of_schedule(required(form, "name"), done="trigger", overlap=overlap)

    async def _count_backfill(self, form: FormData) -> str:
        now = await self._store.scheduler.now()
        since, until = _period_of(form, now)
        name = required(form, "name")
        await schedules.count_backfill(self._store, name, since, until)  # which may refuse
        period = {"from": since.isoformat(), "to": min(until, now).isoformat()}
        return page_of_schedule(name, backfill=name, **period)

    async def _backfill(self, form: FormData) -> str:
        since, until = _period_of(form, await self._store.scheduler.now())
        name = required(form, "name")
        await schedules.backfill(self._store, name, since, until)
        return page_of_schedule(name, done="backfill")

    async def _stop_backfill(self, form: FormData) -> str:
        await schedules.stop_backfill(self._store, required(form, "name"))
        return page_of_schedule(required(form, "name"), done="stop")


def _period_of(form: FormData, now: datetime) -> tuple[datetime, datetime]:
    since = parse_time(required(form, "since"), now, zone=UTC)
    return since, parse_time(str(form.get("until") or "now"), now, zone=UTC)
