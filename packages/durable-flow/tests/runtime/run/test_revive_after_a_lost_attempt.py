"""`revive` needs `force` to repeat a step whose attempt was lost."""

import sqlite3
from contextlib import closing, suppress

import pytest
from killing import World

import durable_flow
from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_core.errors import RetryRefused
from durable_flow.runtime import Worker, revive, start

ONCE = Retry(attempts=1, count_lost=True)


@pytest.fixture
async def world(monkeypatch):
    world = World(monkeypatch)
    await start(world.store, "w/1")
    return world


def family(world, shape):
    async def pay(run):
        return await run.step("work", world.work, retry=ONCE)

    async def reworded(run):
        try:
            return await pay(run)
        except StepFailed as error:
            raise GiveUp("not paid") from error

    async def parent(run):
        return await run.child("payment", "pay/1", returns=str)

    return {"pay": pay, "w": {"step": pay, "reworded": reworded, "child": parent}[shape]}


each_shape = pytest.mark.parametrize(
    ("shape", "payer"), [("step", "w/1"), ("reworded", "w/1"), ("child", "pay/1")]
)


@each_shape
async def test_only_a_forced_retry_repeats_it(world, shape, payer):
    """RUN-RETRY-LOST"""
    functions = family(world, shape)
    assert isinstance(await world.settle(functions), Failed)
    world.kills = False
    with pytest.raises(RetryRefused, match=f"the step 'work' of {payer} was cut off"):
        await revive(world.store, "w/1")
    assert isinstance(await world.settle(functions), Failed)
    assert len(world.begun) == 1
    assert await revive(world.store, "w/1", force=True)
    assert await world.settle(functions) == Finished("work")


@each_shape
async def test_twin_a_supplied_result_needs_no_force(world, shape, payer):
    functions = family(world, shape)
    await world.settle(functions)
    await world.store.checkpointer.supply(payer, "work", "by hand")
    assert await revive(world.store, "w/1")
    assert await world.settle(functions) == Finished("by hand")
    assert len(world.begun) == 1


@pytest.mark.parametrize("has_caught_a_loss", [False, True])
async def test_twin_an_ordinary_failure_of_a_counted_step_needs_no_force(world, has_caught_a_loss):
    outages = [ConnectionError()]

    async def ship() -> str:
        if outages:
            raise outages.pop()
        return "shipped"

    async def flow(run):
        if has_caught_a_loss:
            with suppress(StepFailed):
                await run.step("work", world.work, retry=ONCE)
        return await run.step("ship", ship, retry=ONCE)

    assert isinstance(await world.settle({"w": flow}), Failed)
    assert await revive(world.store, "w/1")
    assert await world.settle({"w": flow}) == Finished("shipped")
    assert len(world.begun) == has_caught_a_loss


async def test_a_joined_client_cannot_check_and_so_needs_force(tmp_path):
    """RUN-RETRY-JOINED"""

    async def flow(run):
        raise GiveUp("no stock")

    path = tmp_path / "store.db"
    async with durable_flow.open(f"sqlite:///{path}") as store:
        await start(store, "w/1")
        await Worker(store).settle({"w": flow})
        with closing(sqlite3.connect(path)) as connection, connection:
            connection.execute("BEGIN IMMEDIATE")
            joined = store.joined(connection)
            with pytest.raises(RetryRefused, match="a joined client cannot check"):
                await revive(joined, "w/1")
            assert await revive(joined, "w/1", force=True)
