"""A step that fails in a background task is logged, and retried while the workflow waits."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Failed, Finished, Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, Worker, cancel, result, send, signal, start, status

WEEK = timedelta(weeks=1)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def plainly(shop, run):
    await shop.step(run, "remind")


async def through_gather(shop, run):
    await asyncio.gather(shop.step(run, "remind"))


async def through_with(shop, run):
    async with asyncio.Lock():
        await shop.step(run, "remind")


async def through_each(shop, run):
    await run.each("remind", shop.do, ["remind"])


async def as_another_error(shop, run):
    try:
        await shop.step(run, "remind")
    except ConnectionError as error:
        raise RuntimeError("remind is away") from error


def with_reminder(shop, way=plainly):
    async def remind(run):
        await run.sleep("a while", HOUR)
        await way(shop, run)

    async def order(run: Run):
        reminder = asyncio.create_task(remind(run))
        try:
            return await run.awaiting("approved", bool, timeout=WEEK, default=False)
        finally:
            reminder.cancel()

    return order


@pytest.mark.parametrize("is_plain", [False, True], ids=["async", "def"])
@in_turn(
    pytest.mark.parametrize(
        "way", [plainly, through_gather, through_with, through_each, as_another_error]
    ),
    POLICIES,
)
async def test_it_is_logged_and_retried(shop, way, is_plain, caplog):
    """RUN-CAUGHT-BACKGROUND"""
    order = with_reminder(shop, way)

    @workflow
    def plain(run: BlockingRun) -> bool:
        return run.call(order)

    assert await shop.run(plain if is_plain else order, remind=2) is None
    assert shop.done == ["remind"]
    assert len(caplog.messages) == 2
    for message in caplog.messages:
        assert "in a background task failed: ConnectionError: remind is away" in message
        assert "next try in" in message
    assert (await status(shop.store, ORDER)).reason is None


async def test_the_backoff_doubles_and_the_status_shows_the_failure(shop):
    """RUN-CAUGHT-BACKGROUND"""
    worker = Worker(shop.store, retry=Retry(first=HOUR, most=WEEK), cache=shop.cache)
    order = with_reminder(shop)
    shop.outages["remind"] = 99
    await start(shop.store, ORDER)
    await worker.settle(order)
    delay = HOUR
    for longest in (HOUR, 2 * HOUR, 4 * HOUR):
        shop.clock.advance(delay)
        await worker.settle(order)
        listed = await status(shop.store, ORDER)
        delay = listed.due - listed.failed_at
        assert longest / 2 <= delay <= longest
        assert listed.reason == "step 'remind': ConnectionError: remind is away"
        assert [wait.key for wait in listed.waiting] == ["approved"]


async def test_the_last_attempt_does_not_fail_the_workflow(shop, caplog):
    """RUN-CAUGHT-BACKGROUND"""
    order = with_reminder(shop)
    assert await shop.run(order, attempts=3, remind=99) is None
    assert shop.tried["remind"] == 3
    assert caplog.messages[-1].endswith("not tried again until something wakes the workflow")
    await signal(shop.store, ORDER, "approved", True)
    assert await shop.work(order) == Finished(True)


async def test_an_error_that_is_final_is_only_logged(shop, caplog):
    """RUN-CAUGHT-BACKGROUND"""
    worker = Worker(shop.store, give_up_on=(ConnectionError,), cache=shop.cache)
    shop.outages["remind"] = 1
    await start(shop.store, ORDER)
    for _ in range(4):
        await worker.settle(with_reminder(shop))
        shop.clock.advance(HOUR)
    assert shop.tried["remind"] == len(caplog.messages) == 1
    assert await result(shop.store, ORDER) is None


async def test_other_wakeups_use_up_no_attempts(shop):
    """RUN-CAUGHT-BACKGROUND"""

    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        await run.awaiting("approved", bool)
        await reminder

    worker = Worker(shop.store, retry=Retry(attempts=2), cache=shop.cache)
    shop.outages["remind"] = 99
    await start(shop.store, ORDER)
    for number in range(4):
        await worker.settle(order)
        await send(shop.store, ORDER, number)
    await worker.settle(order)
    shop.outages.clear()
    shop.clock.advance(HOUR)
    await worker.settle(order)
    assert shop.done == ["remind"]


async def test_a_workflow_that_returns_logs_it(shop, caplog):
    """RUN-CAUGHT-BACKGROUND: `cancel` keeps asyncio from doing that."""

    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind"))
        for number in range(3):
            await shop.step(run, f"letter {number}")
        reminder.cancel()

    assert await shop.run(order, remind=1) == Finished(None)
    [message] = caplog.messages
    assert message.endswith("the workflow has returned, so it is not tried again")


async def test_a_failure_that_the_task_catches_is_left_alone(shop, caplog):
    async def catching(shop, run):
        with suppress(ConnectionError):
            await shop.step(run, "remind")

    assert await shop.run(with_reminder(shop, catching), remind=1) is None
    assert shop.tried["remind"] == 1
    assert not caplog.messages


async def test_a_cancellation_does_not_wait_for_the_retry(shop):
    order = with_reminder(shop)
    shop.outages["remind"] = 99
    await start(shop.store, ORDER)
    await shop.work(order, attempts=20, hours=2)
    await cancel(shop.store, ORDER)
    assert await shop.work(order, hours=1) == Failed("", cancelled=True)
    assert shop.tried["remind"] == 1


@pytest.mark.parametrize(
    "retry", [None, Retry(first=timedelta(milliseconds=1))], ids=["plain", "with retry"]
)
async def test_a_workflow_that_never_waits_logs_it(shop, retry, caplog):
    """RUN-CAUGHT-BACKGROUND: with `retry=` the step does not depend on the loop."""
    logged = []

    async def poll() -> bool:
        shop.clock.advance(timedelta(seconds=10))
        logged[:] = [line for line in caplog.messages if "while other branches run" in line]
        return "remind" in shop.done

    async def order(run: Run):
        reminder = asyncio.create_task(shop.step(run, "remind", retry=retry))
        try:
            for number in range(1_000 if retry else 20):
                if await run.step(f"poll {number}", poll):
                    return True
                await asyncio.sleep(0.002)
            return False
        finally:
            reminder.cancel()

    assert await shop.run(order, remind=1) == Finished(retry is not None)
    assert len(logged) == (0 if retry else 1)
