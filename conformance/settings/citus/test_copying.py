"""`durable copy` to a coordinator, and out of the Citus layout."""

import asyncio

import pytest

import durable_core
from conformance.compatibility import dumps
from conformance.scenarios.copying.support import HOUR, MINUTE, answers_of, copy, fill, refusal
from durable_core import Finished
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker
from durable_postgres._schema import printed

pytestmark = pytest.mark.slow

NUMBERS = range(8)


@workflow(limit=lambda number: Limit(f"customer {number % 3}", at_once=1))
async def order(run: Run, number: int) -> int:
    await run.tell("state", "ordered")
    await run.awaiting("go", bool)
    return number


async def begin_orders(store):
    """Leaves orders that hold a slot, wait for one, or are due. Returns what the store shows."""
    for number in NUMBERS:
        await order.start_next(store, number, number, tags={"shop": 1})
        await order.send(store, f"{number}#1", "hello", once="greeting")
    async with Worker(store).running([order]):  # after `settle`, a copy has to wait
        while (counts := await store.counts())["due"] + counts["running"]:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    await order.start(store, "elsewhere", 0, queue="gpu", ahead=HOUR)
    await store.pause_queue("gpu")
    return await answers_of(store)


async def finish_orders(store):
    async with Worker(store).running([order]):
        for number in NUMBERS:
            await order.signal(store, f"{number}#1", "go", True)
        for number in NUMBERS:
            assert await order.result(store, f"{number}#1", wait=MINUTE) == Finished(number)
    assert (await order.start_next(store, 0, 0)).key == "0#2"


async def test_a_copy_on_the_coordinator_is_distributed_and_resumes(empty, tmp_path):
    old = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(old) as store:
        expected = await begin_orders(store)
    await copy(old, empty.cluster.url, f"--to-option=schema={empty.schema}")
    empty.query(printed(empty.schema, layout="citus"))
    async with empty.open(layout="citus", create=False) as store:
        assert await answers_of(store) == expected
        await finish_orders(store)


async def test_a_distributed_target_is_refused(shop, tmp_path):
    old = f"sqlite:///{tmp_path}/shop.db"
    await fill(old)
    output = await refusal(old, shop.cluster.url, f"--to-option=schema={shop.schema}")
    assert "copy into a plain store, and then distribute" in output
    async with shop.open() as store:
        assert not await store.workflows()


async def test_a_distributed_store_moves_back_to_one_server(empty):
    with dumps.empty("postgres") as new:
        async with empty.open(layout="citus") as store:
            expected = await begin_orders(store)
            await copy(empty.cluster.url, new, f"--from-option=schema={empty.schema}")
            assert len([one for one in await store.queues() if one.paused]) == 2
        async with durable_core.open(new) as store:
            assert await answers_of(store) == expected
            await finish_orders(store)
