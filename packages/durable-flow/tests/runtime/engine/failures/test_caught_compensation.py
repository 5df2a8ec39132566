"""The failure of a compensation is not taken for the failure that it compensates."""

from orders import ORDER, Orders

from durable_core import Failed, Finished
from durable_flow.runtime import Run, revive


async def test_reviving_repeats_a_failed_compensation_and_not_the_step_before_it():
    """RUN-CAUGHT-FINAL: both exceptions are recorded, and one is the context of the other."""
    shop = Orders()

    async def order(run: Run):
        try:
            return await shop.step(run, "ship")
        except ConnectionError:
            try:
                return await shop.step(run, "refund")
            except ConnectionError:
                await shop.step(run, "alert")
                raise

    assert isinstance(await shop.run(order, ship=1, refund=1), Failed)
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished("refund")
    assert shop.done == ["alert", "refund"]
