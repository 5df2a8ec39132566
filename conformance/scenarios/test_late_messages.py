"""Messages that land while a workflow finishes."""

import pytest

from durable_core import Finished, Run, Worker, cancel, result, send, start, status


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


@pytest.mark.parametrize("plain", [1, 2, 3])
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


@pytest.mark.parametrize("begun", ["started", "sent", "cancelled"])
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
