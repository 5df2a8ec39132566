"""A message of the wrong type from `send` is kept, and an actor can skip it."""

import pytest
from shop import HOUR, Shop

from durable_core import Finished, NotParsed, Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Again, Run, revive, send


async def test_the_failure_says_how_to_go_on():
    """RUN-ASK-REFUSED: and the message is still there for a wider type."""
    shop = Shop()

    def actor(returns):
        async def body(run: Run):
            return [one.value for one in await run.receive("next", returns, after=None)]

        return body

    await send(shop.store, "actor", "two", start=None)
    await shop.settle(actor(int), retry=Retry(attempts=1))
    assert "catch NotParsed" in (await shop.result("actor")).reason
    await revive(shop.store, "actor")
    await shop.settle(actor(int | str), after=HOUR)
    assert await shop.result("actor") == Finished(["two"])


@pytest.mark.parametrize("is_plain", [False, True], ids=["async", "def"])
async def test_an_actor_that_catches_the_error_serves_the_next_message(is_plain):
    """RUN-ASK-REFUSED"""
    shop = Shop()

    async def counter(run: Run):
        total = await run.input(int)
        try:
            (message,) = await run.receive("next", int, after=None, limit=1)
        except NotParsed as bad:
            await run.step("report", shop.note, bad.stored)
            return Again(total)
        return Again(total + message.value) if message.value else total

    @workflow
    def plain(run: BlockingRun) -> object:
        return run.call(counter)

    for message in 1, "two", 3, 0:
        await send(shop.store, "actor", message, start=0)
    await shop.settle({"actor": plain if is_plain else counter})
    assert await shop.result("actor") == Finished(4)
    assert shop.log == ["'two'"]
