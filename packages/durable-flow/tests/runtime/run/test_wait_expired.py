"""A timeout that is over when its wait begins has expired."""

from datetime import timedelta

import pytest
from shop import HOUR, Shop

from durable_core import Finished
from durable_flow.runtime import Run, send, signal, start
from durable_flow.waiting import result_of


@pytest.mark.parametrize("timeout", [timedelta(0), -HOUR, timedelta.min])
@pytest.mark.parametrize("has_come", [False, True])
async def test_a_wait_returns_what_has_come_or_else_its_default(timeout, has_come):
    """RUN-AWAIT-UNTIL, RUN-RECEIVE, RUN-WAITERS-WAIT"""
    shop = Shop()

    async def body(run: Run):
        if run.workflow == "other":
            return await run.awaiting("end", int)
        answer = await run.awaiting("answer", int, timeout=timeout, default=0)
        messages = await run.receive("messages", int, after=None, timeout=timeout)
        ended = await result_of(run, "ended", "other", int, timeout=timeout)
        return [answer, len(messages), int(ended is not None)]

    await start(shop.store, "other")
    if has_come:
        await signal(shop.store, "other", "end", 1)
    await shop.settle(body)
    await start(shop.store, "w")
    if has_come:
        await signal(shop.store, "w", "answer", 1)
        await send(shop.store, "w", 1)
    await shop.settle(body)
    assert await shop.result("w") == Finished([int(has_come)] * 3)
