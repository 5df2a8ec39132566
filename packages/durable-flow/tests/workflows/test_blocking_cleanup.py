"""Cleanup and compensation in workflows that are plain functions."""

import asyncio
from contextlib import ExitStack, contextmanager, suppress

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Failed, Finished, GiveUp
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import cancel


def in_finally(shop, run):
    try:
        shop.step(run, "ship")
    finally:
        shop.step(run, "release")


def in_generator(shop, run):
    @contextmanager
    def reservation():
        try:
            yield
        finally:
            shop.step(run, "release")

    with reservation():
        shop.step(run, "ship")


def in_exit_stack(shop, run):
    with ExitStack() as stack:
        stack.callback(run.each, "stock", shop.apply, ["release"])
        run.each("parcel", shop.apply, ["ship"])


def in_async_part(shop, run):
    try:
        shop.step(run, "ship")
    finally:
        run.call(shop.step, "release")


def order_of(shop, block):
    @workflow
    def order(run: BlockingRun) -> None:
        shop.step(run, "reserve")
        block(shop, run)

    return order


CLEANUPS = pytest.mark.parametrize(
    "block", [in_finally, in_generator, in_exit_stack, in_async_part]
)


@CLEANUPS
async def test_cleanup_waits_for_the_retry(block):
    """RUN-CAUGHT-CLEANUP: the thread's blocks count."""
    shop = Orders()
    assert await shop.run(order_of(shop, block), ship=2) == Finished(None)
    assert shop.done == ["reserve", "ship", "release"]


@CLEANUPS
async def test_cleanup_runs_after_the_last_attempt(block):
    """RUN-CAUGHT-CLEANUP: and no attempt follows it."""
    shop = Orders()
    assert await shop.run(order_of(shop, block), ship=3) == Failed("ConnectionError: ship is away")
    assert shop.done == ["reserve", "release"]


async def test_cleanup_runs_if_the_workflow_gives_up_further_out():
    """RUN-CAUGHT-CLEANUP: then the block really ends."""

    def block(shop, run):
        try:
            in_finally(shop, run)
        except ConnectionError:
            raise GiveUp("no carrier") from None

    shop = Orders()
    assert await shop.run(order_of(shop, block), ship=1) == Failed("no carrier")
    assert shop.done == ["reserve", "release"]


async def test_a_workflow_that_compensates_and_raises_is_not_retried():
    """RUN-CAUGHT-FINAL: also after a replay."""

    def block(shop, run):
        try:
            shop.step(run, "ship")
        except ConnectionError:
            shop.step(run, "refund")
            run.sleep("a while", HOUR)
            raise

    shop = Orders()
    assert "retry=" in (await shop.run(order_of(shop, block), ship=1)).reason
    assert shop.done == ["reserve", "refund"]


async def test_a_step_with_a_result_replays_its_earlier_exceptions():
    """RUN-CAUGHT: reading ahead does not skip them."""

    def block(shop, run):
        for number in range(3):
            with suppress(ConnectionError):
                shop.step(run, "ship")
                break
            run.sleep(f"pause {number}", HOUR)
        run.sleep("a while", HOUR)
        shop.step(run, f"attempt {number}")

    shop = Orders()
    assert await shop.run(order_of(shop, block), ship=2) == Finished(None)
    assert shop.done == ["reserve", "ship", "attempt 2"]


async def test_after_a_cancellation_only_the_cleanup_begins_steps():
    """RUN-CANCEL-BRANCHES: the branches are those of an async part."""
    shop = Orders()

    async def book(run):
        one_at_a_time = asyncio.Lock()

        async def reserve(room):
            async with one_at_a_time:
                await shop.step(run, f"book {room}")
                await run.awaiting(f"confirmed {room}", bool)

        await asyncio.gather(*map(reserve, range(3)))

    def block(shop, run):
        try:
            run.call(book)
        finally:
            shop.step(run, "unbook")

    assert await shop.run(order_of(shop, block)) is None
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order_of(shop, block)) == Failed("enough", cancelled=True)
    assert shop.done == ["reserve", "book 0", "unbook"]
