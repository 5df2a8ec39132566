"""A cancellation reaches a workflow whose input does not have its type."""

from orders import ORDER, Orders

from durable_core import Cancelled, Finished
from durable_flow.runtime import Run, cancel, start


async def test_an_input_that_cannot_be_parsed_raises_cancelled():
    """RUN-CANCEL-FAILED: the workflow can handle it as at any other call."""
    shop = Orders()

    async def order(run: Run):
        try:
            return await run.input(int)
        except Cancelled:
            return await shop.step(run, "apologize")

    await start(shop.store, ORDER, "five")
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == Finished("apologize")
