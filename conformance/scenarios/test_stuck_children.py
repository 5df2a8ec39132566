"""The groups of `run.children` hand their slots to the one with stuck children."""

from functools import partial

import pytest

from conformance.scenarios.rotation import in_memory_and_on
from durable_core import Finished
from durable_flow.runtime import Run, Worker, result, signal, start

pytestmark = pytest.mark.slow

SELLERS = list(range(54))  # three groups
STUCK = [0, 3, 6, 9]  # all in the first


@in_memory_and_on("redis")
async def test_stuck_children_of_one_group_use_all_slots(durable):
    """RUN-CHILDREN-STUCK"""
    waiting = {}

    async def pay(run: Run) -> int:
        seller = await run.input(int)
        if seller in STUCK:
            waiting[seller] = run.workflow
            await run.awaiting("go", bool)
        return seller

    async def pay_all(run: Run) -> list[int]:
        return await run.children("seller", "pay", SELLERS, returns=int, at_once=3)

    settle = partial(Worker(durable).settle, [pay_all, pay])
    await start(durable, "pay_all/1")
    await settle()
    assert sorted(waiting) == STUCK[:3]
    for seller in STUCK:
        await signal(durable, waiting[seller], "go", True)
        await settle()
    assert await result(durable, "pay_all/1") == Finished(SELLERS)
