"""The rules of cleanups, in workflows that are plain functions."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Finished, Retry, revive
from durable_core.errors import RetryRefused
from durable_flow import workflow
from durable_flow.blocking import BlockingRun


async def test_a_cancellation_waits_for_a_sleep_in_finally(caplog):
    shop = Orders()

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.step("ship", shop.interrupted)
        finally:
            run.sleep("grace", HOUR)
            shop.step(run, "release")
        shop.step(run, "invoice")

    assert (await shop.run(order)).cancelled
    assert shop.done == ["release"]
    assert "--give-up grace" in caplog.text


async def test_no_step_follows_an_async_part_that_has_gathered_cancelled():
    shop = Orders()

    async def book(run):
        await asyncio.gather(shop.step(run, "hotel"), return_exceptions=True)

    @workflow
    def order(run: BlockingRun) -> None:
        run.step("hold", shop.interrupted)
        run.call(book)
        run.each("tickets", shop.apply, ["ticket"])

    assert "has got Cancelled as a value" in (await shop.run(order)).reason
    assert shop.done == []


async def test_only_a_forced_retry_follows_a_cleanup():
    shop = Orders()

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            shop.step(run, "ship", retry=Retry(attempts=1))
        finally:
            shop.step(run, "unlock")

    await shop.run(order, ship=1)
    with pytest.raises(RetryRefused, match="has run 'unlock'"):
        await revive(shop.store, ORDER)
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["unlock", "ship"]
