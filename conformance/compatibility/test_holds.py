"""A worker of version 0.3 respects a hold, and the slot of a holder that it ends comes back."""

import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

import durable_core
from conformance.compatibility import holds
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Failed, Finished, Run, Worker
from durable_flow.limit import _slots

CASES = [
    case_in_turn(release, end, end)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.3.")
    for end in ("finishes", "fails")
]


async def order(run: Run) -> None:
    async with run.hold("stock", holds.LOCK):
        await holds.order(run)


@pytest.mark.parametrize(("release", "end"), CASES)
async def test_a_current_waiter_frees_the_slot_that_an_old_worker_has_left(
    release, end, checkout, tmp_path, monkeypatch
):
    url = f"sqlite:///{tmp_path}/orders.db"
    async with durable_core.open(url) as store:
        await durable_core.start(store, "order/1")
        await Worker(store).settle([order])
        await durable_core.answer(store, "order/1", "in stock", end == "finishes")
        await durable_core.start(store, "restock/1")

        command = [sys.executable, "-m", holds.__name__, url]
        old = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(release).environment(), stdout=PIPE
        )
        assert (await old.communicate())[0] == b""
        ended = await durable_core.result(store, "order/1")
        assert isinstance(ended, Finished if end == "finishes" else Failed)

        monkeypatch.setattr(_slots, "_SUSPICIOUS", 0)
        await store.scheduler.make_due("restock/1")
        async with Worker(store).running([order, holds.restock]):
            restocked = await durable_core.result(store, "restock/1", wait=timedelta(minutes=4))
        assert restocked == Finished(None)
        assert await durable_core.result(store, "order/1") == ended
