"""Each of flow's ways to cancel can give up a cleanup step."""

import asyncio
from datetime import timedelta

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Cancelled, Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.fork import fork
from durable_flow.runtime import Worker


def is_down() -> None:
    raise ConnectionError


def refund() -> None: ...


@workflow
def order(run: BlockingRun) -> str:
    try:
        try:
            run.now("began")
        finally:
            run.step("ship", is_down, retry=Retry(first=timedelta(minutes=5)))
    except Cancelled as cancelled:
        run.step("refund", refund)
        return f"cancelled at {cancelled.key}"
    return "shipped"


async def typed(store, url):
    await order.cancel(store, 1, give_up="ship")


async def blocking_typed(store, url):
    def cancel():
        with BlockingClient(url) as client:
            client.cancel(order, 1, "enough", give_up="ship")

    await asyncio.to_thread(cancel)


async def blocking_by_id(store, url):
    def cancel():
        with BlockingClient(url) as client:
            client.cancel("order/1", give_up="ship")

    await asyncio.to_thread(cancel)


@pytest.mark.parametrize("give_up", [typed, blocking_typed, blocking_by_id])
async def test_a_plain_workflow_gets_cancelled_at_that_step(tmp_path, give_up):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url) as store:
        await order.start(store, 1)
        await order.cancel(store, 1)
        await Worker(store).settle([order])
        assert await order.result(store, 1) is None
        await give_up(store, url)
        await Worker(store).settle([order])
        assert await order.result(store, 1) == durable_core.Finished("cancelled at ship")


async def test_a_fork_has_given_up_nothing(tmp_path):
    async with durable_core.open(f"sqlite:///{tmp_path}/shop.db") as store:
        await order.start(store, 1)
        await order.cancel(store, 1, give_up="ship")
        await Worker(store).settle([order])
        await fork(store, "order/1", "order/2", before="refund")
        await order.cancel(store, 2)
        await Worker(store).settle([order])
        assert await order.result(store, 2) is None


@pytest.mark.parametrize("is_compensation", [False, True])
async def test_a_plain_workflow_is_revived_after_its_deadline(is_compensation):
    """Its failed step runs again after the `finally` only if that is forced."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    outages = [ConnectionError()]
    done = []

    def do(what: str) -> None:
        if outages:
            raise outages.pop()
        done.append(what)

    def fall_back(run: BlockingRun) -> None:
        try:
            raise KeyError
        except KeyError:
            run.step("ship", do, "ship", retry=Retry(attempts=1))

    def refunding(run: BlockingRun) -> None:
        is_shipped = False
        try:
            fall_back(run)
            is_shipped = True
        finally:
            if not is_shipped:
                run.step("refund", do, "refund")

    def unlocking(run: BlockingRun) -> None:
        try:
            fall_back(run)
        finally:
            run.step("unlock", do, "unlock")

    saga = workflow(name="saga")(refunding if is_compensation else unlocking)
    await saga.start(store, 1, deadline=timedelta(hours=1))
    await Worker(store).settle([saga])
    clock.advance(timedelta(hours=2))
    if is_compensation:
        assert await store.revive(saga.id(1))
    else:
        assert await durable_flow.runtime.revive(store, saga.id(1), force=True)
    await Worker(store).settle([saga])
    assert done == (["refund"] if is_compensation else ["unlock", "ship"])
