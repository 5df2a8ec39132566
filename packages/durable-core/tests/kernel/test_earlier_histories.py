"""Records of the earlier engine that the corpus in `conformance/compatibility` lacks."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Cancelled, Finished, Retry, Worker, cancel, result, start, status

W = "order/1"
MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)


class Shop:
    def __init__(self):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.done = []

    async def do(self, what: str) -> str:
        self.done.append(what)
        return what

    async def record(self, records):
        """Writes as a pass of the earlier engine."""
        await start(self.store, W)
        holder = await self.store.checkpointer.claim(W, MINUTE, MINUTE)
        for key, value in records.items():
            await self.store.checkpointer.record(holder, key, value)
        await self.store.checkpointer.release(holder)

    async def settle(self, function, **options):
        await self.store.scheduler.make_due(W)
        await Worker(self.store, **options).settle({"order": function})
        return await result(self.store, W)


@pytest.fixture
def shop():
    return Shop()


async def test_a_cancellation_does_not_stop_at_a_sleep_that_had_no_record(shop):
    async def order(run):
        await asyncio.sleep(3600)
        try:
            await run.step("charge", shop.do, "charge")
            await run.awaiting("paid", bool)
        except Cancelled:
            await run.step("refund", shop.do, "refund")
            raise

    await shop.record({"charge": "charge"})
    await cancel(shop.store, W)
    assert (await shop.settle(order)).cancelled
    assert shop.done == ["refund"]


@pytest.mark.parametrize(("pause", "done"), [(HOUR, ["ship"]), (MINUTE, [])])
async def test_such_a_sleep_is_over_only_if_it_had_the_time(shop, pause, done):
    async def order(run):
        await run.step("charge", shop.do, "charge")
        await asyncio.sleep(3600)
        await run.step("pack", shop.do, "pack")
        await run.step("ship", shop.do, "ship")

    await shop.record({"charge": "charge"})
    shop.clock.advance(pause)
    await shop.record({"pack": "pack"})
    await shop.settle(order)
    assert shop.done == done


async def test_a_step_without_a_policy_keeps_the_count_of_its_attempts(shop):
    async def charge() -> None:
        shop.done.append("charge")
        raise ConnectionError

    await start(shop.store, W)
    for _ in range(2):
        (turn,) = await shop.store.begin(timedelta(0), MINUTE)
        await shop.store.fail(turn, "ConnectionError", MINUTE)
        shop.clock.advance(HOUR)
    for _ in range(4):
        ended = await shop.settle(lambda run: run.step("charge", charge), retry=Retry(attempts=4))
        shop.clock.advance(HOUR)
        if ended is not None:
            break
    assert ended.reason.startswith("ConnectionError")
    assert shop.done == ["charge"] * 2


async def test_two_answers_that_returned_inline_are_both_done(shop):
    async def order(run):
        waits = [asyncio.create_task(run.awaiting(name, bool)) for name in ("a", "b")]
        done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        return len(done)

    inline = [{"event": "returned", "call": name, "inline": True} for name in ("a", "b")]
    await shop.record({"a": True, "b": True, "life:order:1": {"order": inline}})
    assert await shop.settle(order) == Finished(2)


RACE = {
    "life:order:1": {"order": [{"ticks": ["sleep in slow/slow#1"], "count": 1}]},
    "book": "slow",
}


def racing(shop, first, second):
    async def order(run):
        tasks = [asyncio.create_task(first()), asyncio.create_task(second())]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await run.step("book", shop.do, "book")
        return done.pop().result()

    return order


async def quick():
    return await asyncio.sleep(60, "quick")


async def slow():
    return await asyncio.sleep(3600, "slow")


async def renamed():
    return await asyncio.sleep(3600, "slow")


async def test_a_history_that_fits_several_timers_is_untouched_until_the_code_fits(shop):
    await shop.record(RACE)
    before = await shop.store.checkpointer.load(W)
    for _ in range(2):
        assert await shop.settle(racing(shop, quick, renamed), retry=Retry(attempts=1)) is None
    assert await shop.store.checkpointer.load(W) == before
    assert "their earlier names" in (await status(shop.store, W)).reason
    assert await shop.settle(racing(shop, quick, slow)) == Finished("slow")
    assert shop.done == []
