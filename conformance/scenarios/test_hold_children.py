"""The children of a failed or deleted holder keep its slot, on every store."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest

from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Cancelled, Finished, GiveUp
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, delete, result, signal, start
from durable_flow.runtime._holds.children import kept_for

pytestmark = pytest.mark.slow

PRODUCTION = Limit("production", at_once=1)


async def region(run: Run) -> None:
    with suppress(Cancelled):
        await run.awaiting("go", bool)
        return
    await run.awaiting("go", bool)


@workflow(limit=PRODUCTION)
async def deploy(run: Run) -> None:
    rollout = asyncio.create_task(run.child("region", "region/1", returns=object))
    try:
        await run.awaiting("fail", bool)
        raise GiveUp("unhealthy")
    finally:
        rollout.cancel()


@workflow(limit=PRODUCTION)
async def following(run: Run) -> None:
    pass


@mostly_in_memory("how", ["fails", "is deleted"])
async def test_the_next_workflow_begins_when_the_child_has_ended(durable, how):
    """RUN-HOLD-CHILDREN"""
    settle = partial(Worker(durable).settle, [deploy, region, following])
    for name in "deploy/1", "following/1":
        await start(durable, name)
        await settle()
    if how == "fails":
        await signal(durable, "deploy/1", "fail", True)
    else:
        await delete(durable, "deploy/1")
    await settle()
    assert await result(durable, "following/1") is None
    (slot,) = await durable.kept("production, at once")
    assert await kept_for(durable, "production, at once", slot) == ["region/1"]
    await signal(durable, "region/1", "go", True)
    async with Worker(durable).running([deploy, region, following]):
        assert await result(durable, "following/1", wait=timedelta(seconds=25)) == Finished(None)
    assert await durable.workflows(prefix="durable:") == []
