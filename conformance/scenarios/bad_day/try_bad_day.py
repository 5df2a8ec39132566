"""A backlog, limits, priorities, cron, cancellations, a hung job, a poison job and a deploy.

It takes minutes, so pytest runs this file only if it is named.
"""

import asyncio
import sys
from collections import Counter
from contextlib import ExitStack
from datetime import timedelta

import psycopg
import pytest

import durable_core
from conformance.scenarios.bad_day import app
from conformance.scenarios.bad_day.day import LEASE, Day, until
from durable_conformance import servers
from durable_core import Failed, Finished
from durable_flow.runtime import cancel, result

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="a supervisor needs POSIX")

MINUTE = timedelta(minutes=1)
MAILS = 600
EXPORTS = 12  # of each tenant
URGENT = 5
BAD_ENDS = {
    "endless/waiting": "not wanted",
    "endless/running": "takes too long",
    "hung/1": "TimeoutError",
    "poison/1": "kills its process",
}


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def url(request, tmp_path):
    if request.param == "sqlite":
        yield f"sqlite:///{tmp_path}/day.db"
    else:
        with getattr(servers, request.param)() as server:
            yield server.url


def open_snapshot(url, exits):
    """Holds back vacuum, as `pg_dump` does."""
    connection = exits.enter_context(psycopg.connect(url))
    connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    connection.execute("SELECT count(*) FROM pg_class")


async def enqueue(store, job, keys, minutes_ahead, **arguments):
    inputs = dict.fromkeys(keys, arguments)
    await job.workflow.start_many(store, inputs, ahead=minutes_ahead * MINUTE)
    return [job.workflow.id(key) for key in inputs]


async def enqueue_exports(store, tenant):
    keys = [f"{tenant}-{number}" for number in range(EXPORTS)]
    return await enqueue(store, app.export, keys, 20, tenant=tenant)


def most_at_once(journal, runs):
    running = most = 0
    for line in journal:
        if line.run in runs:
            running += 1 if line.event == "began" else -1
            most = max(most, running)
    return most


async def enqueue_backlog(store):
    """The queue is ten minutes behind, and the exports have waited for longer."""
    await enqueue(store, app.endless, ["running"], 30)
    await enqueue(store, app.endless, ["waiting"], 0)
    await cancel(store, "endless/waiting", BAD_ENDS["endless/waiting"])
    return await enqueue(store, app.mail, range(MAILS), 10)


async def work_beside_the_backlog(store, day, exports):
    """Returns the urgent jobs, once they and the exports have ended."""
    await until(lambda: day.subjects("began", "mail/"))
    urgent = await enqueue(store, app.urgent, range(URGENT), 60)
    await until(lambda: day.subjects("began", "endless/running"))
    await cancel(store, "endless/running", BAD_ENDS["endless/running"])
    await until(lambda: set(day.subjects("ended")) >= {*exports, *urgent})
    mails_begun = len(set(day.subjects("began", "mail/")))
    assert mails_begun < MAILS / 2, "a limit stood idle, or urgent work waited"
    return urgent


async def deploy_beside_bad_jobs(store, day, old, exits):
    await enqueue(store, app.hung, [1], 30)
    await enqueue(store, app.poison, [1], 30)
    await until(lambda: day.subjects("began", "poison/"))
    exits.enter_context(day.workers("new"))
    await until(lambda: "is ready" in day.log_of("new"))
    old.terminate()
    await until(lambda: old.poll() is not None)


async def check_bad_ends(store):
    for workflow, reason in BAD_ENDS.items():
        end = await result(store, workflow, wait=5 * MINUTE)
        assert isinstance(end, Failed)
        assert reason in end.reason
    assert (await store.counts())["failed"] == 2  # a cancelled job has finished


def check_nothing_is_lost(day, ends):
    assert {one: end for one, end in ends.items() if not isinstance(end, Finished)} == {}
    ended_runs = {(line.subject, line.run) for line in day.journal if line.event == "ended"}
    assert ended_runs >= {(workflow, end.value) for workflow, end in ends.items()}
    begins = Counter(day.subjects("began"))
    assert "endless/waiting" not in begins
    assert sum(begins[one] - 1 for one in ends) < MAILS / 10  # a death repeats only a few


async def test_a_bad_day(url, tmp_path):
    day = Day(url, tmp_path)
    async with durable_core.open(url, lease=timedelta(seconds=LEASE)) as store:
        with ExitStack() as exits:
            mails = await enqueue_backlog(store)
            early_exports = await enqueue_exports(store, "early")
            if url.startswith("postgres"):
                open_snapshot(url, exits)
            old = exits.enter_context(day.workers("old"))
            urgent = await work_beside_the_backlog(store, day, early_exports)
            late_exports = await enqueue_exports(store, "late")
            await deploy_beside_bad_jobs(store, day, old, exits)
            day.hurry()

            await until(lambda: set(day.subjects("reported")) == BAD_ENDS.keys())
            await until(lambda: day.subjects("ended", "tick"))
            ticks = day.subjects("began", "tick")
            healthy = [*mails, *urgent, *early_exports, *late_exports, *ticks]
            async with asyncio.timeout(300):
                ends = {one: await result(store, one, wait=5 * MINUTE) for one in healthy}
            await check_bad_ends(store)

    check_nothing_is_lost(day, ends)
    for exports in (early_exports, late_exports):
        assert most_at_once(day.journal, {ends[one].value for one in exports}) <= app.AT_ONCE
    assert "durable.queue.due" in day.subjects("scraped")
