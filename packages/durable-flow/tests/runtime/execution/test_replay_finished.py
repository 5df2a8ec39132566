"""`replay` with the history of a workflow that has finished, or whose wait has expired."""

import pytest
from shop import HOUR, SECOND, Shop

from durable_core.errors import Misconfigured
from durable_flow.runtime import send, start
from durable_flow.runtime.execution.replay_check import replay


@pytest.fixture
async def shop():
    shop = Shop()
    await start(shop.store, "order/1")
    await shop.settle({"order": lambda run: run.step("pack", shop.note, "pack")})
    return shop


async def test_it_needs_a_function(shop):
    with pytest.raises(Misconfigured, match="function of workflow 'order/1' as its third argument"):
        await replay(shop.store, "order/1", "order")


async def test_a_function_that_would_go_on_does_not_fit(shop):
    """RUN-REPLAY"""

    async def longer(run):
        await run.step("pack", shop.note, "pack")
        await run.step("ship", shop.note, "ship")

    replayed = await replay(shop.store, "order/1", longer)
    assert replayed.problems == (
        "the workflow has finished, and this function continues to 'ship'",
    )


async def test_a_wait_whose_deadline_has_passed_finds_no_late_answer(shop):
    """RUN-REPLAY"""

    async def invoice(run):
        return await run.awaiting("paid", bool, timeout=SECOND, default=False)

    await start(shop.store, "invoice/1")
    await shop.settle([invoice])
    shop.clock.advance(HOUR)
    await send(shop.store, "invoice/1", "a record from after the deadline")
    assert (await replay(shop.store, "invoice/1", invoice)).problems == ()
