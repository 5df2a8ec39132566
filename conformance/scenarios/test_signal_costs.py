"""What a client reads of a history, on every store. [RUN-SIGNAL-COST]"""

import asyncio

import pytest

from durable_core import Finished, NotAsked, SizeLimits, TooLarge, set_limits
from durable_core.contract import Recorded
from durable_flow.runtime import Again, Worker, answer, cancel, result, send, signal, start, status

STEPS = 40


def note_reads(durable, monkeypatch):
    """Returns a list that gets the key of each record which the store hands over."""
    read = []
    for name in ("load", "history", "excerpt"):
        method = getattr(durable.checkpointer, name)

        async def noting(*arguments, real=method, **options):
            records = await real(*arguments, **options)
            read.extend(records)
            return records

        monkeypatch.setattr(durable.checkpointer, name, noting)
    return read


async def crawl(run):
    await run.each("page", str, range(STEPS), returns=str)
    return [await run.awaiting("reviewed", bool), await run.awaiting("paid", int)]


@pytest.mark.parametrize("messages", [None, 1_000])
async def test_no_client_reads_the_results_of_steps(durable, monkeypatch, messages):
    set_limits(durable, SizeLimits(messages=messages))
    await start(durable, "crawl/1")
    await Worker(durable).settle(crawl)
    read = note_reads(durable, monkeypatch)
    assert await signal(durable, "crawl/1", "paid", 1) == Recorded(1, True)
    assert await signal(durable, "crawl/1", "paid", 2) == Recorded(1, False)
    await signal(durable, "crawl/1", "other", 1, once="event")
    await send(durable, "crawl/1", "hello")
    with pytest.raises(NotAsked):
        await answer(durable, "crawl/1", "paid", 3)
    await cancel(durable, "crawl/1")
    await status(durable, "crawl/1")
    assert [key for key in read if not key.startswith("inbox:")] == []
    await Worker(durable).settle(crawl)
    read.clear()
    assert (await result(durable, "crawl/1")).cancelled
    assert sorted(read) == ["cancel:", "outcome:"]


async def test_a_sender_reads_only_the_signals_for_its_key(durable, monkeypatch):
    await start(durable, "crawl/1")
    keys = ["1", "10", "größe", 'a "b"', "durable"]
    for number, key in enumerate(keys):
        await signal(durable, "crawl/1", key, number, once="event" if number % 2 else None)
    await send(durable, "crawl/1", "hello")
    read = note_reads(durable, monkeypatch)
    for number, key in enumerate(keys):
        assert await signal(durable, "crawl/1", key, -1) == Recorded(number, False)
    assert len(read) == len(keys)


async def test_a_sender_sees_what_again_has_carried_over_and_withdrawn(durable):
    async def rounds(run):
        if await run.input(int) == 0:
            await run.awaiting("spent", int)
            await run.awaiting("also spent", int)
            return Again(1)
        await run.awaiting("go", bool)
        return [await run.awaiting(key, int) for key in ("kept", "spent", "also spent")]

    await start(durable, "rounds/1", 0)
    await signal(durable, "rounds/1", "spent", 1)
    await signal(durable, "rounds/1", "kept", 2)
    await signal(durable, "rounds/1", "also spent", 3)
    await Worker(durable).settle(rounds)
    assert await signal(durable, "rounds/1", "kept", 4) == Recorded(2, False)
    assert await signal(durable, "rounds/1", "spent", 5) == Recorded(5, True)
    assert await signal(durable, "rounds/1", "also spent", 6) == Recorded(6, True)
    await signal(durable, "rounds/1", "go", True)
    await Worker(durable).settle(rounds)
    assert await result(durable, "rounds/1") == Finished([2, 5, 6])


async def test_concurrent_senders_agree_on_the_first(durable):
    await start(durable, "crawl/1")
    sent = await asyncio.gather(*(signal(durable, "crawl/1", "paid", n) for n in range(5)))
    (winner,) = [one.value for one in sent if one.first]
    assert {one.value for one in sent} == {winner}
    await signal(durable, "crawl/1", "reviewed", True)
    await Worker(durable).settle(crawl)
    assert await result(durable, "crawl/1") == Finished([True, winner])


async def test_the_limit_counts_only_unread_signals(durable):
    async def body(run):
        await run.awaiting("a", int)
        await run.awaiting("end", int)

    set_limits(durable, SizeLimits(messages=2))
    await start(durable, "body/1")
    await signal(durable, "body/1", "a", 1)
    await signal(durable, "body/1", "b", 1)
    with pytest.raises(TooLarge):
        await signal(durable, "body/1", "c", 1)
    await Worker(durable).settle(body)
    await signal(durable, "body/1", "c", 1)
    with pytest.raises(TooLarge):
        await signal(durable, "body/1", "d", 1)
