"""The ways on for a cancelled workflow whose cleanup waits for a child that has failed.

`give_up=` is none of them: the parent takes it for a revival, each time the child fails.
"""

from limitation_bench import policy as policy
from limitation_bench import shop as shop

from durable_core import Cancelled, Failed, Retry
from durable_flow import workflow


async def held_up(shop, policy, pay_back):
    """Returns the workflows of an order that has failed at its cleanup, the child "refund"."""

    @workflow
    async def refund(run) -> str:
        return await run.step("pay back", pay_back, retry=Retry(attempts=1))

    @workflow
    async def order(run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            receipt = await run.child("refund", refund.id(1), returns=str)
            await run.step("mail", shop.note, f"mail {receipt}")
            raise

    await order.start(shop.store, 1)
    await shop.settle([order, refund], cache=policy)
    await order.cancel(shop.store, 1)
    await shop.settle([order, refund], cache=policy)
    ended = await order.result(shop.store, 1)
    assert isinstance(ended, Failed)
    assert not ended.cancelled
    return order, refund


async def test_a_supplied_result_lets_a_cleanup_pass_its_failed_child(shop, policy):
    async def pay_back() -> str:
        shop.log.append("declined")
        raise ConnectionError("the bank is down")

    order, refund = await held_up(shop, policy, pay_back)
    await shop.store.checkpointer.supply(order.id(1), "refund", "by hand")
    await order.revive(shop.store, 1)
    await shop.settle([order, refund], cache=policy)
    assert shop.log == ["declined", "mail by hand"]
    assert (await order.result(shop.store, 1)).cancelled


async def test_a_supplied_result_ends_the_reruns_of_a_child_that_was_given_up(shop, policy):
    async def pay_back() -> str:
        shop.log.append("declined")
        if len(shop.log) == 5:  # the operator has noticed
            await shop.store.checkpointer.supply("order/1", "refund", "by hand")
        raise ConnectionError("the bank is down")

    order, refund = await held_up(shop, policy, pay_back)
    await order.cancel(shop.store, 1, give_up="refund")
    await shop.settle([order, refund], cache=policy)
    assert shop.log == ["declined"] * 5 + ["mail by hand"]
    assert (await order.result(shop.store, 1)).cancelled
