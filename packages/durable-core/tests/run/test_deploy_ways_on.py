"""Where the engine cannot know what a deploy means, its message names a way on that works."""

import pytest
from orders import ORDER, Orders

from durable_core import Cancelled, Failed, Finished, Run, cancel, revive, signal


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def test_revive_lets_an_added_step_use_its_fallback(shop, caplog):
    """RUN-ADDED-FAILURE"""

    async def old(run: Run):
        await shop.step(run, "charge")
        await run.awaiting("packed", bool)
        await shop.step(run, "ship")

    async def new(run: Run):
        try:
            await shop.step(run, "notify")
        except ConnectionError:
            await shop.step(run, "note for later")
        await old(run)

    await shop.run(old)
    shop.outages["notify"] = 100
    await signal(shop.store, ORDER, "packed", True)
    ended = await shop.work(new)
    assert isinstance(ended, Failed)
    assert shop.done == ["charge"]
    assert caplog.messages[0].startswith(
        "order/1: does not handle the exception of step 'notify', because its replay has not "
        "reached 'charge'"
    )
    assert "After `revive` or `durable retry order/1`, the workflow handles" in ended.reason
    assert "If its handler is a fallback, that is all you need" in ended.reason

    await revive(shop.store, ORDER)
    assert await shop.work(new) == Finished(None)
    assert shop.done == ["charge", "note for later", "ship"]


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
