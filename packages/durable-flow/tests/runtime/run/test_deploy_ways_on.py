"""Where the engine cannot know what a deploy means, its message names a way on that works."""

import pytest
from orders import ORDER, Orders

from durable_core import Cancelled
from durable_flow.runtime import Run, cancel, revive


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def test_a_patch_keeps_an_added_fee_out_of_the_refund(shop):
    """RUN-ADDED-REFUSED"""

    async def charge(amount: int) -> None:
        shop.apply(f"charge {amount}")

    def version(fee):
        async def order(run: Run):
            taken = 0
            try:
                if fee == "added" or (fee == "patched" and await run.patched("fee")):
                    await run.step("fee", charge, 5)
                    taken += 5
                await run.step("goods", charge, 100)
                taken += 100
                await run.awaiting("shipped", bool)
            except Cancelled:
                await shop.step(run, f"refund {taken}")
                raise

        return order

    await shop.run(version(None))
    await cancel(shop.store, ORDER)
    refused = await shop.work(version("added"))
    assert "would miss 'goods'" in refused.reason
    assert "behind `run.patched`" in refused.reason
    await revive(shop.store, ORDER)
    assert (await shop.work(version("patched"))).cancelled
    assert shop.done == ["charge 100", "refund 100"]
