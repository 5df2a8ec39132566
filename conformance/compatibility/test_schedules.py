"""A worker of version 0.4 leaves a schedule with an input or an interval to a current one."""

import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

import durable_core
from conformance.compatibility import reports
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, Worker
from durable_flow.schedule import schedule, schedules, trigger

CASES = [
    case_in_turn(release, "sqlite")
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.4.")
]
DECADE = timedelta(days=3650)


@pytest.mark.parametrize("release", CASES)
async def test_an_old_worker_starts_no_run_and_loses_no_plan(release, checkout, tmp_path):
    url = f"sqlite:///{tmp_path}/reports.db"
    async with durable_core.open(url) as store:
        for key in ("changed", "plain"):
            await schedule(store, "report", "@yearly", key=key)
        await Worker(store).settle([reports.report])
        await schedule(store, "report", "@yearly", key="changed", input="b")
        await schedule(store, "report", "@yearly", key="input", input="a")
        await schedule(store, "report", key="interval", every=DECADE)
        runs = {one.name: await trigger(store, one.name) for one in await schedules(store)}

        command = [sys.executable, "-m", reports.__name__, url]
        old = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(release).environment(), stderr=PIPE
        )
        log = (await old.communicate())[1].decode()
        assert old.returncode == 0, log
        assert "needs a worker of 0.5 or later" in log
        started = await durable_core.workflows(store, prefix="report/")
        assert [one.workflow for one in started] == [runs["report/plain"]]

        for name in runs:  # as after the backoff
            await store.scheduler.make_due(f"schedule:{name}")
        await Worker(store).settle([reports.report])
        assert await durable_core.result(store, runs["report/input"]) == Finished("a")
        assert await durable_core.result(store, runs["report/changed"]) == Finished("b")
        assert isinstance(await durable_core.result(store, runs["report/interval"]), Finished)
        assert [one.every for one in await schedules(store)] == [None, None, DECADE, None]
