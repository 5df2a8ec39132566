"""Ordinary programs that were right when a signal had one wait in an iteration, and stay right."""

from contextlib import suppress
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished, Recorded
from durable_flow.runtime import Again, Worker, answer, result, send, signal, start

DAY = timedelta(days=1)


async def begun(body, value=0):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "w", value)

    async def work(days=0):
        for _ in range(days):
            clock.advance(DAY)
            await Worker(store).settle(body)
        await Worker(store).settle(body)
        return await result(store, "w")

    await work()
    return store, work


async def monthly(run):
    month = await run.input(int)
    is_paid = await run.awaiting("paid", bool, timeout=DAY, default=False)
    await run.sleep("rest", DAY)
    return is_paid if month else Again(1)


@pytest.mark.parametrize("has_unread_message", [False, True])
@pytest.mark.parametrize("is_late", [False, True])
async def test_a_late_or_repeated_payment_is_not_the_next_one(is_late, has_unread_message):
    """RUN-SIGNAL-LATE: also where a message keeps the inbox from shrinking."""
    store, work = await begun(monthly)
    if has_unread_message:
        await send(store, "w", "hello")
    if not is_late:
        await signal(store, "w", "paid", True)
    await work(int(is_late))
    for deliver in (signal, answer):
        assert await deliver(store, "w", "paid", True) == Recorded(not is_late, not is_late)
    assert await work(3) == Finished(False)


async def test_a_repeated_webhook_is_not_logged(caplog):
    """RUN-SIGNAL-LATE"""
    store, work = await begun(monthly)
    for _ in range(2):
        await signal(store, "w", "paid", True)
        await work()
    assert await work(3) == Finished(False)
    assert not caplog.messages


async def test_a_sender_who_never_stops_does_not_fill_the_history():
    """RUN-SIGNAL-LATE"""

    async def trip(run):
        await run.awaiting("position", int)
        await run.sleep("drive", DAY)

    store, work = await begun(trip)
    for position in range(40):
        assert await signal(store, "w", "position", position) == Recorded(0, not position)
        await work()
    assert len(await store.checkpointer.load("w")) < 20


async def test_a_late_signal_is_no_message():
    async def body(run):
        await run.awaiting("paid", bool, timeout=DAY, default=False)
        return len(await run.receive("notes", object, after=None, timeout=DAY))

    store, work = await begun(body)
    await work(1)
    await signal(store, "w", "paid", True)
    assert await work(1) == Finished(0)


async def test_the_longest_key_takes_signals_and_answers():
    key = "k" * 1000

    async def body(run):
        return [await run.awaiting(key, int), await run.sleep("rest", DAY)][0]

    store, work = await begun(body)
    await signal(store, "w", key, 1)
    await work()
    for deliver in (signal, answer):
        assert await deliver(store, "w", key, 2) == Recorded(1, False)
    assert await work(1) == Finished(1)


async def test_an_answered_wait_keeps_its_name():
    async def body(run):
        for _ in range(2):
            await run.awaiting("paid", bool, timeout=DAY, default=False)

    store, work = await begun(body)
    await signal(store, "w", "paid", True)
    assert "for two calls" in (await work()).reason


@pytest.mark.parametrize("is_answered", [False, True])
async def test_a_retry_loop_around_a_wait_ends(is_answered):
    """RUN-AWAIT-AGAIN"""
    errors = [ConnectionError()]

    async def ship() -> None:
        if errors:
            raise errors.pop()

    async def body(run):
        while True:
            with suppress(ConnectionError):
                is_gift = await run.awaiting("gift", bool, timeout=DAY, default=False)
                await run.step("ship", ship)
                return is_gift

    store, work = await begun(body)
    if is_answered:
        await signal(store, "w", "gift", True)
    assert await work(0 if is_answered else 2) == Finished(is_answered)
