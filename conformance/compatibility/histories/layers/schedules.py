"""Schedules, and what operators do to them."""

from datetime import datetime, timedelta

import durable_flow.runtime as client
from conformance.compatibility.histories.outside import do
from conformance.compatibility.histories.script import TWICE, Move, Script, call
from conformance.compatibility.histories.stage import START, Stage
from durable_flow import Run, workflow
from durable_flow.schedule import backfill, pause, resume, schedule

PERIOD = timedelta(seconds=20)


@workflow(retry=TWICE)
async def report(run: Run, due: datetime) -> str:
    return await run.step("report", do, f"report of {due:%M:%S}")


@workflow(retry=TWICE)
async def long_report(run: Run, due: datetime) -> str:
    await run.sleep("collect", timedelta(seconds=30))
    return await run.step("report", do, f"report of {due:%M:%S}")


def scheduled(function, cron: str | None = None, *, until: float = 50, **options) -> Script:
    begin = call(schedule, function, cron, at=1, **{"missed": "last", **options})
    name = " with ".join([function.workflow_name, *options])
    own_id = f"schedule:{function.workflow_name}"
    return Script(name, [function], own_id, (begin, call(client.delete, own_id, at=until)))


async def outage(stage: Stage) -> None:
    stage.skip_to(65)


EVERY = scheduled(report, every=PERIOD)
FIRST_RUN = report.id("2024-01-01T00:00:20+00:00")
CHANGE = call(schedule, report, every=timedelta(seconds=45), missed="last", at=30)
OUTAGE = Move(outage, at=10)

SCRIPTS = [
    EVERY,
    EVERY.cancelled(30),
    EVERY.with_moves("an outage", OUTAGE),
    scheduled(report, every=PERIOD, missed="each", until=15).with_moves("an outage", OUTAGE),
    EVERY.down("report of 00:20").retried(FIRST_RUN),
    EVERY.with_moves("paused", call(pause, report, at=10), call(resume, report, at=30)),
    EVERY.with_moves("changed", CHANGE),
    EVERY.with_moves("filled", call(backfill, report, START - 2 * PERIOD, START, at=10)),
    scheduled(report, "* * * * *", until=70, tags={"team": "sales"}),
    scheduled(long_report, every=PERIOD, overlap="skip", until=70),
    scheduled(long_report, every=PERIOD, deadline=timedelta(seconds=10), until=30),
]
