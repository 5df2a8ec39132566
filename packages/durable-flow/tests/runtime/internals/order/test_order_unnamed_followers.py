"""A stored order may have a failure in a background task, and not name the lone calls after it."""

import asyncio

from orders import HOUR, ORDER, Orders

from durable_core import Finished
from durable_flow.runtime import Run, start


async def test_the_retry_keeps_its_position_if_such_a_call_has_needed_its_end():
    """RUN-ORDER-RETRIED"""
    shop = Orders()

    async def order(run: Run):
        quoting = asyncio.create_task(shop.step(run, "quote"))
        await shop.step(run, "pack")
        await shop.step(run, "say on time" if quoting.done() else "say late")
        return await quoting

    stored = {"life:order:1": {"order": ["quote", "pack"]}, "pack": "", "say on time": ""}
    await start(shop.store, ORDER)
    writer = await shop.store.checkpointer.claim(ORDER, HOUR, HOUR)
    for key, value in stored.items():
        await shop.store.checkpointer.record(writer, key, value)
    await shop.store.checkpointer.release(writer)
    assert (await shop.work(order), shop.done) == (Finished("quote"), ["quote"])
