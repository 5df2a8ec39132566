"""A worker refuses one bare function. In memory it runs every workflow, and warns of others."""

from functools import partial

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core import open as open_store
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, result, start


async def order(run):
    return "ordered"


async def settled(bodies, *workflows):
    async with MemoryDurable() as store:
        worker = Worker(store)
        for workflow in workflows:
            await start(store, workflow)
            await worker.settle(bodies)
        return await result(store, workflows[-1])


@pytest.fixture(autouse=True)
def _as_outside_tests(monkeypatch):
    monkeypatch.setattr(
        "durable_flow.runtime.worker._loop.routing.is_test_double",
        lambda store: getattr(store, "is_test_double", False),
    )


async def run_in_block(worker, functions):
    async with worker.running(functions):
        pass


@pytest.mark.parametrize("entry", [Worker.settle, Worker.run, run_in_block])
@pytest.mark.parametrize(
    ("bare", "advice"), [(order, r"\[order\]"), (partial(order), "{'order': function}")]
)
async def test_a_real_store_refuses_it_at_the_start(tmp_path, entry, bare, advice):
    """RUN-WORK-BARE"""
    async with open_store(f"sqlite:///{tmp_path}/shop.db") as store:
        await start(store, "refund/7")
        await start(store, "order/8")
        with pytest.raises(Misconfigured, match=f"bare function .* Pass {advice}"):
            await entry(Worker(store), bare)

        await Worker(store).settle([order])
        assert await result(store, "order/8") == Finished("ordered")
        assert await result(store, "refund/7") is None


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
