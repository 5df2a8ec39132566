"""A signal that comes while a worker writes the default of its wait."""

import asyncio

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Finished
from durable_flow.runtime import Again, signal, start


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def alone(run):
    is_paid = await run.awaiting("paid", bool, timeout=HOUR, default=False)
    await run.sleep("pause", HOUR)
    return is_paid


async def beside_a_sleep(run):
    is_paid, _ = await asyncio.gather(alone(run), run.sleep("window", 3 * HOUR))
    return is_paid


async def race_the_default(shop, order, monkeypatch):
    """Stores a signal between the worker's look and its write. Returns the end and the reply."""
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    record, deliver = shop.store.checkpointer.record, shop.store.deliver
    is_stored = asyncio.Event()
    senders = []

    async def deliver_and_tell(*arguments, **options):
        entry = await deliver(*arguments, **options)
        is_stored.set()
        return entry

    async def record_after_signal(holder, key, *rest, **options):
        if key == "paid" and not senders:
            senders.append(asyncio.create_task(signal(shop.store, ORDER, "paid", True)))
            senders[0].add_done_callback(lambda _: is_stored.set())
            await is_stored.wait()
        return await record(holder, key, *rest, **options)

    monkeypatch.setattr(shop.store, "deliver", deliver_and_tell)
    monkeypatch.setattr(shop.store.checkpointer, "record", record_after_signal)
    await shop.work(order, hours=1)
    sent = await senders[0]
    return await shop.work(order), (sent.value, sent.first)


async def test_it_counts_if_the_workflow_waits_for_nothing_else(shop, monkeypatch):
    """RUN-SIGNAL-DEFAULT"""
    assert await race_the_default(shop, alone, monkeypatch) == (Finished(True), (True, True))


async def test_its_sender_learns_that_it_has_lost_beside_another_wait(shop, monkeypatch):
    """RUN-SIGNAL-DEFAULT"""
    outcome = await race_the_default(shop, beside_a_sleep, monkeypatch)
    assert outcome == (Finished(False), (False, False))


@in_turn(pytest.mark.parametrize("order", [alone, beside_a_sleep]), POLICIES)
async def test_twin_a_late_signal_counts_while_no_worker_runs(shop, order):
    """RUN-SIGNAL-DEFAULT"""
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    shop.clock.advance(HOUR)
    replies = [await signal(shop.store, ORDER, "paid", value) for value in (True, False, True)]
    assert [sent.first for sent in replies] == [True, False, True]
    assert await shop.work(order) == Finished(True)


async def test_twin_a_late_signal_that_loses_a_race_is_kept_for_the_next_iteration(shop):
    """RUN-SIGNAL-DEFAULT"""

    async def order(run):
        if await run.input(bool):
            return await run.awaiting("paid", bool)
        paid = asyncio.create_task(run.awaiting("paid", bool, timeout=2 * HOUR, default=False))
        await run.awaiting("changed", bool)
        paid.cancel()
        return Again(True)

    await start(shop.store, ORDER, False)
    await shop.work(order, hours=1)
    await signal(shop.store, ORDER, "changed", True)
    shop.clock.advance(2 * HOUR)
    assert (await signal(shop.store, ORDER, "paid", True)).first
    assert await shop.work(order) == Finished(True)
