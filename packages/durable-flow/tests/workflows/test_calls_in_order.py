"""`calls` shows each call in its place and with its times, also one that has left no record."""

from contextlib import suppress

from shop import HOUR, SECOND, Shop

from durable_core import Cancelled, Retry
from durable_flow import workflow
from durable_flow.runtime import Run


async def fail(error: Exception) -> None:
    raise error


async def test_a_cancelled_wait_stands_between_the_work_and_the_cleanup():
    shop = Shop()

    @workflow
    async def order(run: Run) -> None:
        await run.step("reserve", shop.note, "reserved")
        await run.step("charge", shop.note, "charged")
        with suppress(Cancelled):
            await run.awaiting("shipped", bool)
        shop.clock.advance(SECOND)
        await run.step("refund", shop.note, "refunded")

    await order.start(shop.store, 1)
    await shop.settle(order)
    await order.cancel(shop.store, 1)
    await shop.settle(order, HOUR)
    names = [call.name for call in await order.calls(shop.store, 1)]
    assert names == ["reserve", "charge", "shipped", "refund"]


async def test_a_step_that_has_raised_follows_the_recorded_ones():
    shop = Shop()

    @workflow
    async def order(run: Run) -> None:
        await run.step("charge", shop.note, "charged")
        await run.step("wrap", shop.note, "wrapped")
        await run.step("ship", fail, OSError("no van"))

    await order.start(shop.store, 1)
    await shop.settle(order)
    failed = await shop.store.scheduler.now()
    shop.clock.advance(HOUR)  # the retry is due, and no worker takes it
    *_, last = await order.calls(shop.store, 1)
    assert (last.name, last.status) == ("ship", "open")
    assert [attempt.ended for attempt in last.failed_attempts] == [failed]


async def test_steps_and_failed_attempts_have_their_start_and_end():
    shop = Shop()
    began = await shop.store.scheduler.now()

    async def work(fails: bool) -> None:
        shop.clock.advance(SECOND)
        if fails:
            raise OSError

    @workflow
    async def order(run: Run) -> None:
        await run.step("charge", work, False)
        await run.step("ship", work, True, retry=Retry(attempts=1))

    await order.start(shop.store, 1)
    await shop.settle(order)
    charge, ship = await order.calls(shop.store, 1)
    times = [
        ((one.started - began) / SECOND, (one.ended - began) / SECOND)
        for one in (charge, ship, *ship.failed_attempts)
    ]
    assert times == [(0, 1), (1, 2), (1, 2)]
