"""A worker of version 0.10 replays past the notes of backoffs. [RUN-WORK-ARRIVAL]"""

import asyncio
import sys

import pytest

from conformance.compatibility import backoffs, dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, result, start, status
from durable_core.history._backoffs import REPEATED

W = "poll/1"
CASES = [
    case_in_turn(release, store, store)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.10.")
    for store in ("sqlite", "postgres", "redis")
]


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_only_the_old_worker_counts_each_arrival(release, store, checkout):
    async def old(*arguments):
        command = [sys.executable, "-m", backoffs.__name__, *arguments]
        environment = checkout(release).environment()
        process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, env=environment)
        assert await process.wait() == 0

    new = backoffs.work
    with dumps.empty(store) as url:
        async with LAYOUTS[store].open(url) as durable:
            await start(durable, W)
            attempts = []
            for voter, work in enumerate([new, new, new, old, new, new]):
                await durable.arrive(W, f"vote {voter}", 1)
                await work(store, url, "down")
                attempts.append((await status(durable, W)).attempt)
            assert attempts == [2, 3, 3, 4, 4, 4]
            await durable.checkpointer.supply(W, REPEATED, None)
            await durable.arrive(W, "vote 6", 1)
            await old(store, url, "up")
            assert await result(durable, W) == Finished(backoffs.VOTES)
