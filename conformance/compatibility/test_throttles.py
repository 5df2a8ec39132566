"""A worker of version 0.11 replays past the markers that slow wakeups down. [RUN-WORK-THROTTLE]"""

import asyncio
import sys

import pytest

from conformance.compatibility import backoffs, dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, result, send, start, status
from durable_core.history._backoffs import last_throttle, postponed_key, wake_request_key
from durable_core.worker import _throttling

W = "poll/1"
CASES = [
    case_in_turn(release, store, store)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.11.")
    for store in ("sqlite", "postgres", "redis")
]


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_only_the_new_worker_postpones_a_wakeup(release, store, checkout, monkeypatch):
    async def old(*arguments):
        command = [sys.executable, "-m", backoffs.__name__, *arguments]
        environment = checkout(release).environment()
        process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, env=environment)
        assert await process.wait() == 0

    monkeypatch.setattr(_throttling, "_INTERVAL", backoffs.HOUR)  # these stores have a real clock
    new = backoffs.work
    with dumps.empty(store) as url:
        async with LAYOUTS[store].open(url) as durable:
            await start(durable, W)
            for voter in range(backoffs.VOTES):
                await durable.arrive(W, f"vote {voter}", 1)
            for work in [*[new] * 23, old, new]:
                await send(durable, W, None)
                await work(store, url, "down")
            records = await durable.checkpointer.load(W)
            assert last_throttle(records).early_passes == 20
            assert postponed_key(records) in records
            assert (await status(durable, W)).attempt == 3

            await durable.checkpointer.supply(W, wake_request_key(records), None)
            await durable.scheduler.make_due(W)
            await old(store, url, "up")
            assert await result(durable, W) == Finished(backoffs.VOTES)
