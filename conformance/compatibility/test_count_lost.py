"""A worker of 0.6 continues a history with lost and interrupted attempts, and counts none."""

import asyncio
import sys
from datetime import timedelta

import pytest

import durable_core
from conformance.compatibility import dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.one_turn import ROUNDS
from conformance.compatibility.releases import RELEASES, ROOT
from durable_core import Finished, Retry, Worker

RELEASE = RELEASES["acff70ab"]
CASES = [
    case_in_turn(RELEASE, f"count-lost-{store}", store) for store in ("sqlite", "postgres", "redis")
]


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_it_runs_a_revived_step_and_a_lost_one_but_no_failed_one(release, store, checkout):
    begun = asyncio.Queue()

    async def hang() -> None:
        begun.put_nowait(1)
        await asyncio.Event().wait()

    async def rounds(run):
        await run.awaiting("go 0", bool)
        await run.step("step 0", hang, retry=Retry(attempts=1, count_lost=True))

    with dumps.empty(store) as url:
        async with LAYOUTS[store].open(url) as durable:
            for workflow in "w/revived", "w/failed", "w/lost":
                await durable_core.start(durable, workflow)
                for number in range(ROUNDS):
                    await durable_core.signal(durable, workflow, f"go {number}", True)
                async with Worker(durable, grace=timedelta(0)).running({"w": rounds}):
                    await begun.get()
                if workflow != "w/lost":
                    await Worker(durable).settle({"w": rounds})
            assert await durable_core.revive(durable, "w/revived")
            command = ["-m", "conformance.compatibility.one_turn", store, url]
            old = await asyncio.create_subprocess_exec(
                sys.executable, *command, cwd=ROOT, env=checkout(release).environment()
            )
            assert await old.wait() == 0
            assert "AttemptLost" in (await durable.result("w/failed")).reason
            assert await durable.result("w/revived") == Finished([old.pid] * ROUNDS)
            assert await durable.result("w/lost") == Finished([old.pid] * ROUNDS)
