"""Messages that land while a workflow finishes."""

from datetime import timedelta
from itertools import product

import pytest

from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Cancelled, Finished, NotAsked
from durable_flow.runtime import Again, Run, Worker, cancel, result, revive, send, start, status


async def actor(run: Run):
    """Reads nothing in its first run, and everything in its second."""
    if await run.input(int) == 1:
        return "first run"
    return [entry.value for entry in await run.receive("read", str, after=None)]


def before_each_finish(store, monkeypatch, interfere):
    finish = store.finish

    async def late_finish(turn, value, *, seen=None):
        await interfere()
        return await finish(turn, value, seen=seen)

    monkeypatch.setattr(store, "finish", late_finish)


@mostly_in_memory("plain", [1, 2, 3])
async def test_a_message_with_start_is_kept_after_late_plain_ones(durable, monkeypatch, plain):
    """RUN-SEND-UNREAD: it lands just before a finish that was refused `plain` times."""
    messages = [*["plain"] * plain, "with start"]
    unsent = list(messages)

    async def send_next():
        if unsent:
            options = {"start": 2} if len(unsent) == 1 else {}
            await send(durable, "actor", unsent.pop(0), **options)

    before_each_finish(durable, monkeypatch, send_next)
    await start(durable, "actor", 1)
    await Worker(durable).settle(actor)
    assert await result(durable, "actor") == Finished(messages)


@mostly_in_memory("begun", ["started", "sent", "cancelled"])
async def test_a_steady_sender_does_not_keep_a_workflow_from_ending(durable, monkeypatch, begun):
    """RUN-SEND-UNREAD: a plain message lands before each attempt to finish."""
    sent = []

    async def send_another():
        if len(sent) < 20:
            sent.append(await send(durable, "actor", "plain"))

    before_each_finish(durable, monkeypatch, send_another)
    if begun == "sent":
        await send(durable, "actor", "first", start=1)
    else:
        await start(durable, "actor", 1)
    if begun == "cancelled":
        await cancel(durable, "actor")
    await Worker(durable).settle(actor)
    assert (await status(durable, "actor")).state == "finished"
    assert len(sent) < 20


async def reader(run: Run):
    return [entry.value for entry in await run.receive("read", str, after=None)]


@mostly_in_memory("when, is_last", product(["restart", "before"], [False, True]))
async def test_each_cancel_covers_the_messages_before_it(durable, monkeypatch, when, is_last):
    """RUN-SEND-CANCEL: the second comes before a worker has looked, or as it begins a run."""
    restart = durable.restart
    is_done = False

    async def cancel_again():
        nonlocal is_done
        if not is_done:
            is_done = True
            await cancel(durable, "reader", "twice")
            if not is_last:
                await send(durable, "reader", "third", start=None)

    async def late_restart(*args, **options):
        await cancel_again()
        return await restart(*args, **options)

    monkeypatch.setattr(durable, "restart", late_restart)
    await send(durable, "reader", "first", start=None)
    await cancel(durable, "reader", "once")
    await send(durable, "reader", "second", start=None)
    if when == "before":
        await cancel_again()
    await Worker(durable).settle(reader)
    ended = await result(durable, "reader")
    assert ended.cancelled if is_last else ended == Finished(["third"])


async def test_a_workflow_that_outlives_its_cancellations_gets_them_once(durable):
    async def stubborn(run: Run):
        survived = await run.input(int)
        try:
            await run.now("work")
        except Cancelled:
            return Again(survived + 1)
        return [survived, await reader(run)]

    for message in "ab":
        await send(durable, "stubborn", message, start=0)
        await cancel(durable, "stubborn")
    await Worker(durable).settle(stubborn)
    assert await result(durable, "stubborn") == Finished([1, ["a", "b"]])


async def test_the_run_after_a_cancelled_one_has_the_delay_of_its_message(durable):
    """RUN-SEND-OPTIONS"""
    await send(durable, "reader", "first", start=None)
    await cancel(durable, "reader")
    begins = await durable.scheduler.now() + timedelta(hours=1)
    await send(durable, "reader", "second", start=None, delay=timedelta(hours=1))
    await Worker(durable).settle(reader)
    [wait] = (await status(durable, "reader")).waiting
    assert begins <= wait.due < begins + timedelta(minutes=1)


@pytest.mark.parametrize("has_paused", [False, True])
async def test_a_cancelled_workflow_refuses_a_message_for_another_queue(durable, has_paused):
    """RUN-SEND-QUEUE"""
    await start(durable, "reader")
    if has_paused:
        await Worker(durable).settle(reader)
    await cancel(durable, "reader")
    with pytest.raises(NotAsked, match="'gpu'"):
        await send(durable, "reader", "second", start=None, queue="gpu")
    await send(durable, "reader", "third", start=None, queue=durable.scheduler.queue)
    await Worker(durable).settle(reader)
    assert await result(durable, "reader") == Finished(["third"])


@pytest.mark.parametrize("crashes_at", ["restart", "fail"])
async def test_only_a_retry_begins_a_run_in_another_queue_than_its_message_names(
    durable, monkeypatch, crashes_at
):
    """RUN-SEND-QUEUE-LATE: also if the store did not get the end of a turn."""
    real = getattr(durable, crashes_at)

    async def requeue_once(turn, *_, **__):
        monkeypatch.setattr(durable, crashes_at, real)
        await durable.hand_back(turn, timedelta(0))

    monkeypatch.setattr(durable, crashes_at, requeue_once)
    await start(durable, "actor", 1)
    await send(durable, "actor", "for the gpu", start=2, queue="gpu")
    await Worker(durable).settle(actor)
    assert "queue='gpu'" in (await result(durable, "actor")).reason
    await revive(durable, "actor")
    await Worker(durable).settle(actor)
    assert await result(durable, "actor") == Finished(["for the gpu"])
