"""`Failed.saga` of a run that fails without getting to its block."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from killing import World
from saga_shop import Shop, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import GiveUp
from durable_flow import Saga, workflow
from durable_flow.fork import fork
from durable_flow.runtime import Again, result, signal, start
from durable_flow.runtime.execution.replay_check import replay


def entries(records):
    return [key for key in records if "saga-entered" in key]


def never(run):
    return run.awaiting("never", bool)


async def broken(shop, run):
    raise GiveUp("closed")


async def waiting(shop, run):
    async with shop.paid(run):
        await never(run)


async def with_a_late_undo(shop, run):
    async with Saga(run) as saga:
        await shop.step(run, "charge")
        shop.undo(saga, "refund")
        await never(run)


async def beside_a_completed_block(shop, run):
    async def gift():
        async with Saga(run) as saga:
            shop.undo(saga, "unwrap")
            await run.sleep("wrap", seconds(5))

    await asyncio.gather(gift(), waiting(shop, run))


async def after_an_undone_block(shop, run):
    with suppress(GiveUp):
        async with Saga(run):
            raise GiveUp("sold out")
    await waiting(shop, run)


class Deployed(Shop):
    def __init__(self, code, **options):
        super().__init__(**options)
        self.code = code

    async def order(self, run):
        return await self.code(self, run)

    async def cancel_with(self, code):
        self.code = code
        await self.cancel()
        return await self.after(0)


@in_turn(
    each_cache,
    pytest.mark.parametrize(
        "code", [waiting, with_a_late_undo, beside_a_completed_block, after_an_undone_block]
    ),
)
@in_virtual_time
async def test_a_failure_above_an_open_block_is_abandoned(code, cache):
    """RUN-SAGA-ENTERED"""
    shop = Deployed(code)
    async with shop.worker(cache=cache):
        await shop.start()
        ended = await shop.cancel_with(broken)
        assert (ended.saga, ended.cancelled, shop.done) == ("abandoned", False, ["charge"])
        assert (await shop.cancel_with(code)).saga == "undone"
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_block_is_known_before_its_first_step_has_an_effect():
    """RUN-SAGA-ENTERED: the step may kill each worker that runs it."""
    shop = Deployed(waiting)
    shop.durations["charge"] = 1000
    async with shop.worker():
        await shop.start()
        records = await shop.records()
        assert entries(records)
        assert "charge" not in records


@pytest.mark.parametrize(("is_inside", "ending"), [(True, "abandoned"), (False, None)])
async def test_a_run_that_keeps_killing_its_worker(monkeypatch, is_inside, ending):
    world = World(monkeypatch)

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", world.work)
            await run.step("charge", world.work if is_inside else str, returns=str)
        await run.step("mail", world.work)

    await start(world.store, "w/1")
    await world.settle({"w": order})
    ended = await world.settle({"w": order})
    assert "kills its process" in ended.reason
    assert ended.saga == ending


@in_virtual_time
async def test_the_block_of_a_def_workflow_is_known_too():
    shop, is_broken = Shop(), False

    @workflow
    def order(run) -> None:
        if is_broken:
            raise GiveUp("closed")
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            run.step("charge", shop.do, "charge")
            run.awaiting("never", bool)

    shop.define(order)
    async with shop.worker():
        await shop.start()
        is_broken = True
        await shop.cancel()
        assert (await shop.after(0)).saga == "abandoned"


async def completed(shop, run):
    async with shop.paid(run):
        pass
    await never(run)


async def shipped(shop, run):
    async with shop.paid(run) as saga:
        await saga.finish("ship", shop.do, "ship")
        await never(run)


async def undone(shop, run):
    with suppress(GiveUp):
        async with shop.paid(run):
            raise GiveUp("sold out")
    await never(run)


async def without_undos(shop, run):
    async with Saga(run):
        await shop.step(run, "charge")
        await never(run)


async def in_the_last_run(shop, run):
    if "charge" not in shop.done:
        async with shop.paid(run):
            return Again(None)
    await shop.step(run, "thank")
    return await never(run)


async def with_a_caught_exception(shop, run):
    async with shop.paid(run):
        with suppress(ConnectionError):
            await run.step("mail", shop.do, "mail")


async def completed_after_an_exception(shop, run):
    await with_a_caught_exception(shop, run)
    await never(run)


@pytest.mark.parametrize(
    ("code", "ending"),
    [
        (completed, None),
        (shipped, None),
        (undone, "undone"),
        (without_undos, None),
        (in_the_last_run, None),
        (completed_after_an_exception, None),
    ],
)
@in_virtual_time
async def test_twin_a_failure_above_a_block_that_owes_nothing(code, ending):
    shop = Deployed(code, down=["mail"])
    async with shop.worker():
        await shop.start()
        assert (await shop.cancel_with(broken)).saga == ending


@pytest.mark.parametrize("error", [GiveUp, KeyError])
@in_virtual_time
async def test_twin_a_failure_right_after_a_block_that_has_caught_an_exception(error):
    """RUN-SAGA-ENTERED: a retry may go another way, so the block is not recorded as complete."""

    async def code(shop, run):
        await with_a_caught_exception(shop, run)
        raise error("closed")

    shop = Deployed(code, down=["mail"])
    async with shop.worker():
        await shop.start()
        assert (await result(shop.store, ORDER, wait=seconds(100_000))).saga is None


@pytest.mark.parametrize("has_finish", [False, True])
@in_virtual_time
async def test_twin_a_block_ends_with_an_added_first_undo(has_finish):
    undos = ["refund"]

    async def code(shop, run):
        async with Saga(run) as saga:
            for undo in undos:
                shop.undo(saga, undo)
            await shop.step(run, "charge")
            await run.awaiting("packed", bool)
            if has_finish:
                await saga.finish("ship", shop.do, "ship")
                await never(run)
        await never(run)

    shop = Deployed(code)
    async with shop.worker(cache=None):
        await shop.start()
        undos.insert(0, "apologize")
        await signal(shop.store, ORDER, "packed", True)
        await shop.after(30)
        assert (await shop.cancel_with(broken)).saga is None


@in_virtual_time
async def test_twin_a_patch_and_a_replay_see_no_call_in_the_marker():
    async def patched(shop, run):
        async with Saga(run) as saga:
            shop.undo(saga, "refund")
            if shop.code is patched and await run.patched("audit"):
                await shop.step(run, "audit")
            await run.awaiting("packed", bool)

    shop = Deployed(lambda shop, run: patched(shop, run))
    async with shop.worker(cache=None):
        await shop.start()
        assert entries(await shop.records())
        assert await replay(shop.store, ORDER, shop.order)
        shop.code = patched
        await signal(shop.store, ORDER, "packed", True)
        await shop.after(30)
    assert shop.done == ["audit"]


@in_virtual_time
async def test_twin_a_fork_above_the_first_step_has_entered_no_block():
    shop = Deployed(waiting)
    await shop.run_order()
    await fork(shop.store, ORDER, "order/2", before="charge")
    assert not entries(await shop.store.checkpointer.load("order/2"))


@each_cache
@in_virtual_time
async def test_a_block_takes_one_write_however_often_it_runs_and_parallel_ones_share_it(cache):
    async def item(shop, run, number):
        async with shop.paid(run, str(number)):
            for day in range(3):
                await run.sleep(f"day {day} of {number}", seconds(5))

    async def code(shop, run):
        await item(shop, run, 0)
        await asyncio.gather(*(item(shop, run, number) for number in range(1, 20)))

    shop = Deployed(code)
    async with shop.worker(cache=cache):
        assert await shop.start(wait=100)
    assert len(entries(await shop.records())) <= 3
