"""A worker of 0.10 runs a job that has snoozed whenever the job is due, also if woken early."""

import asyncio
import sys
from datetime import timedelta

import pytest

from conformance.compatibility import dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import RELEASES, ROOT
from durable_console._service.actions.operations import retry
from durable_core import Finished, Worker, cancel, status
from durable_flow import BlockingClient, Snooze

RELEASE = RELEASES["0252e873"]
CASES = [
    case_in_turn(RELEASE, f"snoozes-{store}", store) for store in ("sqlite", "postgres", "redis")
]
OLD_WORKER = """
import asyncio, sys
from datetime import timedelta
from conformance.compatibility.layouts import LAYOUTS
from durable_flow import BlockingClient, Worker, current_job

@BlockingClient("memory://").job(name="poll")
def poll(seconds: float) -> str:
    return f"attempt {current_job().attempt}"

async def main(layout, url):
    async with LAYOUTS[layout].open(url) as store, Worker(store).running([poll.workflow]):
        for key in "due", "woken", "retried", "cancelled":
            assert await poll.workflow.result(store, key, wait=timedelta(seconds=60))

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_it_continues_the_first_attempt_and_logs_nothing(release, store, checkout):
    @BlockingClient("memory://").job(name="poll")
    async def poll(seconds: float) -> str:
        raise Snooze(timedelta(seconds=seconds))

    with dumps.empty(store) as url:
        async with LAYOUTS[store].open(url) as durable:
            for key in "asleep", "woken", "retried", "cancelled":
                await poll.workflow.start(durable, key, {"seconds": 3_600})
            await poll.workflow.start(durable, "due", {"seconds": 2})
            await Worker(durable).settle([poll.workflow])
            await durable.scheduler.make_due("poll/woken")
            await retry(durable, await status(durable, "poll/retried"))
            await cancel(durable, "poll/cancelled")

            old = await asyncio.create_subprocess_exec(
                *(sys.executable, "-c", OLD_WORKER, store, url),
                cwd=ROOT,
                env=checkout(release).environment(),
                stderr=asyncio.subprocess.PIPE,
            )
            _, logged = await old.communicate()
            assert old.returncode == 0, logged
            assert b"poll/" not in logged
            for key in "due", "woken", "retried":
                assert await poll.workflow.result(durable, key) == Finished("attempt 1")
            assert (await poll.workflow.result(durable, "cancelled")).cancelled
            assert (await status(durable, "poll/asleep")).state == "sleeping"
