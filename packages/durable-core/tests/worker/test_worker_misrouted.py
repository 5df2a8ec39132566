"""A worker with one bare function runs every workflow, and says so where the names differ."""

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Worker, result, start


async def order(run):
    return "ordered"


async def settled(bodies, *workflows):
    async with MemoryDurable() as store:
        worker = Worker(store)
        for workflow in workflows:
            await start(store, workflow)
            await worker.settle(bodies)
        return await result(store, workflows[-1])


async def test_it_warns_once_for_each_other_name(caplog):
    assert await settled(order, "refund/7", "refund/8", "invoice/1") == Finished("ordered")
    assert [message.partition(", because")[0] for message in caplog.messages] == [
        "refund/7: this worker runs it with the function 'order'",
        "invoice/1: this worker runs it with the function 'order'",
    ]


@pytest.mark.parametrize(
    ("bodies", "workflow"),
    [(order, "order/7"), (order, "an id without a name"), ({"refund": order}, "refund/7")],
)
async def test_it_is_silent_where_nothing_differs_by_accident(caplog, bodies, workflow):
    assert await settled(bodies, workflow) == Finished("ordered")
    assert not caplog.messages


async def test_a_function_that_serves_many_names_does_not_fill_the_log(caplog):
    await settled(order, *(f"tenant {number}/1" for number in range(30)))
    assert len(caplog.messages) == 10
