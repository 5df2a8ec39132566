"""Signals, cancellation of what has failed, and readers in another queue, on every store."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from durable_core import Failed, Finished, GiveUp, NotAsked
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    cancel,
    delete,
    result,
    revive,
    send,
    signal,
    start,
    status,
    told,
)

PATIENCE = timedelta(seconds=50)


async def subscription(run: Run):
    """Takes one payment in each life, and first a message if there is one."""
    months, paid = await run.input(tuple[int, list[int]])
    await run.pending("news", str, after=None, limit=1)
    paid.append(await run.awaiting("paid", int))
    return paid if len(paid) == months else Again((months, paid))


async def test_no_signal_is_lost_or_doubled_while_a_workflow_begins_again(durable):
    """RUN-SIGNAL: each is sent twice, between messages, while a worker runs; after a sweep none
    starts the workflow.
    """
    months = 12

    async def provider():
        for month in range(months - 1):
            await signal(durable, "subscription/1", "paid", month, once=f"event {month}")
            if month % 3 == 0:
                await send(durable, "subscription/1", "hello")

    await start(durable, "subscription/1", (months, []))
    async with Worker(durable).running(subscription):
        async with asyncio.TaskGroup() as group:
            group.create_task(provider())
            group.create_task(provider())
        await signal(durable, "subscription/1", "paid", months - 1, once="the last event")
        assert await result(durable, "subscription/1", wait=PATIENCE) == Finished(
            list(range(months))
        )
    await Worker(durable).settle(subscription)
    assert await durable.sweep(await durable.scheduler.now() + PATIENCE) == 1
    with pytest.raises(NotAsked):
        await signal(durable, "subscription/1", "paid", 0, once="event 0")
    assert await status(durable, "subscription/1") is None


async def render(run: Run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.child("frame", "frame/1", returns=object))
        await run.awaiting("go", bool)
        raise GiveUp("out of memory")


async def frame(run: Run):
    await run.tell("progress", "half")
    await run.awaiting("never", bool)


async def test_a_failed_workflow_is_managed_from_another_queue(place, durable, monkeypatch):
    """RUN-ANY-QUEUE, RUN-CANCEL-FAILED: it is seen, signalled, revived and cancelled with its
    child; a delete ends a reader.
    """
    monkeypatch.setattr("durable_flow.runtime.client._result._RECHECK", 0.01)
    bodies = {"render": render, "frame": frame}
    async with replace(place, at=replace(place.at, queue="web")).open() as web:
        await start(durable, "render/1")
        await Worker(durable).settle(bodies)
        await signal(web, "render/1", "go", True)
        await Worker(durable).settle(bodies)
        found = await status(web, "render/1")
        assert (found.state, found.other_queue) == ("failed", place.at.queue)
        assert await result(web, "render/1") == Failed(found.reason)
        assert (await signal(web, "render/1", "later", True)).first
        assert await revive(web, "render/1")
        assert (await status(web, "render/1")).state == "due"
        await Worker(durable).settle(bodies)
        await cancel(web, "render/1", "enough")
        await Worker(durable).settle(bodies)
        assert [await result(web, one) for one in ("render/1", "frame/1")] == [
            Failed("enough", cancelled=True)
        ] * 2

        await start(durable, "frame/2")
        await Worker(durable).settle(bodies)
        reader = told(web, "frame/2")
        await anext(reader)
        await delete(web, "frame/2")
        assert [entry async for entry in reader] == []
