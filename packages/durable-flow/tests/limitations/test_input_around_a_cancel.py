"""Messages and signals that come around a `cancel`, a deadline or the end of a run."""

import asyncio
from contextlib import suppress

import pytest
from limitation_bench import shop as shop
from shop import HOUR, SECOND

from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Finished
from durable_flow import workflow
from durable_flow.inbox import BlockingInbox, Inbox
from durable_flow.runtime import Worker, cancel, send


class Auction:
    """During the step `close` come a deposit, a `cancel` and a second deposit."""

    def __init__(self, is_noticed):
        # The next call looks for a cancellation if a twentieth of the lease has passed.
        self._store = MemoryDurable(lease=20 * SECOND if is_noticed else 600 * SECOND)
        self._is_noticed = is_noticed

    async def close(self) -> None:
        await send(self._store, "auction/1", 100)
        await cancel(self._store, "auction/1")
        await send(self._store, "auction/1", 250)
        if self._is_noticed:
            await asyncio.sleep(1.1)

    async def run(self, function):
        auction = workflow(function, name="auction")
        await auction.start(self._store, 1)
        async with Worker(self._store).running(auction):
            return await auction.result(self._store, 1, wait=90 * SECOND)


@pytest.fixture(params=["unnoticed", pytest.param("noticed", marks=pytest.mark.slow)])
def auction(request):
    return Auction(request.param == "noticed")


@pytest.mark.parametrize("has_inbox", [False, True])
async def test_a_shielded_read_in_a_cleanup_gets_all_messages(shop, auction, has_inbox):
    async def function(run):
        deposits = []
        try:
            await run.step("close", auction.close)
        finally:
            if has_inbox:
                await asyncio.shield(Inbox(run, "deposits", int, deposits.append).read())
            else:
                deposits += await asyncio.shield(run.pending("deposits", int, after=None))
            for deposit in deposits:
                await run.step(f"pay back {deposit.key}", shop.note, deposit.value)

    await auction.run(function)
    assert shop.log == [100, 250]


async def test_a_plain_cleanup_gets_all_messages_after_a_short_sleep(shop, auction):
    def function(run):
        deposits = []
        try:
            run.step("close", auction.close)
        finally:
            try:
                run.sleep("before the read", SECOND)
            finally:
                BlockingInbox(run, "deposits", int, deposits.append).read()
                for deposit in deposits:
                    run.step(f"pay back {deposit.key}", shop.note, deposit.value)

    assert (await auction.run(function)).cancelled
    assert shop.log == [100, 250]


@pytest.mark.slow
async def test_a_read_that_ends_a_cleanup_is_told_of_the_shield(caplog):
    auction = Auction(is_noticed=True)

    async def function(run):
        try:
            await run.step("close", auction.close)
        finally:
            await run.pending("deposits", int, after=None)

    await auction.run(function)
    assert "put that call into asyncio.shield" in caplog.text


async def test_a_last_read_after_a_cancel_ends_the_run_as_cancelled(auction):
    async def function(run):
        await run.step("close", auction.close)
        return len(await run.pending("rest", int, after=None))

    assert (await auction.run(function)).cancelled


async def test_a_run_that_catches_cancelled_at_its_last_read_finishes(auction):
    async def function(run):
        await run.step("close", auction.close)
        try:
            rest = await run.pending("rest", int, after=None)
        except Cancelled:
            rest = await run.pending("rest after cancel", int, after=None)
        return len(rest)

    assert await auction.run(function) == Finished(2)


@pytest.mark.parametrize(("once", "confirmed"), [(None, "voucher"), ("choice", "card")])
async def test_with_once_a_signal_returns_the_value_of_the_cleanup(shop, once, confirmed):
    @workflow
    async def order(run):
        with suppress(Cancelled):
            await run.sleep("packing", HOUR)
        await run.step("refund", shop.note, await run.awaiting("refund to", str))

    await order.start(shop.store, 1)
    await shop.settle(order)
    await order.signal(shop.store, 1, "refund to", "card", once=once)
    await order.cancel(shop.store, 1)
    recorded = await order.signal(shop.store, 1, "refund to", "voucher", once=once)
    await shop.settle(order)
    assert (recorded.value, shop.log) == (confirmed, ["card"])


@pytest.mark.parametrize(("once", "end"), [(None, Finished("v2")), ("event 7", None)])
async def test_with_once_a_repeated_webhook_does_not_count_for_the_next_run(shop, once, end):
    @workflow
    async def release(run):
        [version] = await run.receive("version", str, after=None, limit=1)
        await run.awaiting("approved", bool)
        return version.value

    await release.send(shop.store, 1, "v1", start=None)
    await release.signal(shop.store, 1, "approved", True, once=once)
    await release.cancel(shop.store, 1)
    await release.send(shop.store, 1, "v2", start=None)
    await release.signal(shop.store, 1, "approved", True, once=once)
    await shop.settle(release)
    assert await release.result(shop.store, 1) == end


@pytest.mark.parametrize("was_read", [False, True])
@pytest.mark.parametrize("once", [None, "event 8"])
async def test_a_signal_after_an_unnoticed_deadline_reaches_the_next_run(shop, was_read, once):
    @workflow
    async def release(run):
        if not was_read:
            await run.receive("version", str, after=None)
        is_approved = await run.awaiting("approved", bool)
        await run.receive("notes", str, after=None)
        return is_approved

    await release.start(shop.store, 1, deadline=HOUR)
    await release.signal(shop.store, 1, "approved", True)
    await shop.settle(release)
    shop.clock.advance(2 * HOUR)
    await release.send(shop.store, 1, "v2", start=None)
    await release.signal(shop.store, 1, "approved", True, once=once)
    await shop.settle(release)
    assert await release.result(shop.store, 1) == Finished(True)


@pytest.fixture
def chat(shop):
    @workflow
    async def chat(run):
        for message in await run.receive("question", str, after=None, timeout=HOUR):
            await run.step(f"answer {message.key}", shop.note, message.value)

    return chat


@pytest.mark.parametrize(
    ("key", "plan"), [(1, "free"), (1, "paid"), (2, "paid")], ids=["same", "other tags", "own id"]
)
async def test_a_next_run_has_the_options_of_its_message(shop, chat, key, plan, caplog):
    await chat.send(shop.store, 1, "first", start=None, tags={"plan": "free"})
    await chat.cancel(shop.store, 1)
    await chat.send(shop.store, key, "second", start=None, tags={"plan": plan})
    await shop.settle(chat)
    assert (shop.log, await shop.store.tags_of(chat.id(key))) == (["second"], {"plan": plan})
    assert "tags" not in caplog.text
