"""Two auctions without an entity, whose senders check the time."""

import asyncio
from datetime import datetime, timedelta

import pytest

from durable_conformance.testing import simulate
from durable_flow import Finished, NotAsked, Retry, Run, Worker, workflow
from examples.tests.redelivery import NO_FAULTS, redeliver, with_and_without_faults

SECOND, HOUR, DAY = timedelta(seconds=1), timedelta(hours=1), timedelta(days=1)
MARGIN = timedelta(minutes=1)


@with_and_without_faults
@pytest.mark.parametrize("workers_run", [True, False])
async def test_a_sealed_bid_counts_exactly_if_its_sender_is_told_so(workers_run, skip):
    rows = {}

    async def read_bids() -> list[int]:
        return sorted(rows.values())

    @workflow
    async def sealed(run: Run, closes: datetime) -> list[int]:
        await run.sleep("bidding", closes + MARGIN)
        return await run.step("read", read_bids, retry=Retry.forever())

    async def scenario(sim):
        async def wait(duration):
            if workers_run:
                await sim.run(until=duration)
            else:
                sim.clock.advance(duration)

        async def bid(amount):
            request_id = f"request for {amount}"
            if await sim.store.scheduler.now() < closes:
                await wait(20 * SECOND)  # the second bid commits after the deadline
                rows.setdefault(request_id, amount)
            return request_id in rows

        rows.clear()
        closes = sim.clock.now() + DAY
        await sealed.start(sim.store, 1, closes)
        await wait(DAY - 30 * SECOND)
        assert [await bid(amount) for amount in (10, 20, 30)] == [True, True, False]
        assert await redeliver(sim, bid, [10, 20, 30]) == [True, True, False]
        assert await sealed.result(sim.store, 1) == Finished([10, 20])

    await simulate(scenario, [sealed], skip=skip)


@workflow
async def auction(run: Run, closes: datetime) -> int:
    best, last = 0, None
    while True:
        left = closes + MARGIN - await run.now(f"time after {last}")
        bids = await run.receive(f"after {last}", tuple[int, datetime], after=last, timeout=left)
        if not bids:
            return best
        for bid in bids:
            amount, at = bid.value
            is_accepted = at < closes and amount > best
            if is_accepted:
                best, closes = amount, max(closes, at + HOUR)
            await run.reply(bid, is_accepted)
        last = bids[-1].key


async def place_bid(store, amount, **options):
    bid = (amount, await store.scheduler.now())
    try:
        return await auction.ask(store, 1, bid, returns=bool, once=f"bid {amount}", **options)
    except NotAsked as refused:
        if refused.state != "finished":
            raise
        return False


# When each amount is bid, counted from the first deadline.
BIDS = {
    10: -SECOND,
    20: HOUR - 2 * SECOND,  # in time because of the first bid
    30: 2 * HOUR,  # late, but within the margin
    40: 3 * HOUR,
}
REPLIES = [True, True, False, False]


async def test_a_bid_extends_the_deadline_only_if_it_is_in_time():
    async def scenario(sim):
        closes = sim.clock.now() + DAY
        await auction.start(sim.store, 1, closes)
        for amount, reply in zip(BIDS, REPLIES, strict=True):
            await sim.run(until=closes + BIDS[amount] - sim.clock.now())
            assert [await place_bid(sim.store, amount) for _ in range(2)] == [reply, reply]
        assert await redeliver(sim, lambda amount: place_bid(sim.store, amount), BIDS) == REPLIES
        assert await auction.result(sim.store, 1) == Finished(20)

    await simulate(scenario, [auction], skip=NO_FAULTS)


@pytest.mark.parametrize("has_begun", [True, False])
async def test_a_bid_extends_the_deadline_while_no_worker_runs(durable, clock, has_begun):
    closes = clock.now() + DAY
    await auction.start(durable, 1, closes)
    if has_begun:
        await Worker(durable).settle(auction)
    for amount, offset in BIDS.items():
        clock.advance(closes + offset - clock.now())
        bidding = asyncio.create_task(place_bid(durable, amount, timeout=SECOND / 100))
        while not bidding.done():
            await asyncio.sleep(0)
            clock.advance(SECOND / 1000)
        assert isinstance(bidding.exception(), TimeoutError)
    clock.advance(3 * DAY)
    await Worker(durable).settle(auction)
    assert await auction.result(durable, 1) == Finished(20)
    assert [await place_bid(durable, amount) for amount in BIDS] == REPLIES


async def test_with_start_a_late_bid_would_erase_the_result():
    async def scenario(sim):
        closes = sim.clock.now() + DAY
        assert await place_bid(sim.store, 10, start=closes)
        assert await sim.run(until=auction.id(1)) == Finished(10)
        assert not await place_bid(sim.store, 20, start=closes)
        assert await sim.run(until=auction.id(1)) == Finished(0)

    await simulate(scenario, [auction], skip=NO_FAULTS)
