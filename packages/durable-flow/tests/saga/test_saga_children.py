"""No undo runs while a descendant of the block can go on."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_pairs
from saga_shop import Shop, each_cache, is_undone
from timed_family import ORDER, fanned_out, gathered, grouped, one_parcel, send
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp, NotParsed, Retry, keys
from durable_flow.runtime import Worker, revive
from durable_flow.runtime._functions.scope import scope
from durable_flow.saga import Undone

each_store = pytest.mark.parametrize("is_split", [False, True])


async def give_up_beside(run, call):
    async def give_up():
        await run.sleep("patience", seconds(5))
        raise GiveUp("too late")

    await asyncio.gather(call, give_up())


@in_pairs(each_cache, each_store, pytest.mark.parametrize("body", [gathered, grouped, fanned_out]))
@in_virtual_time
async def test_the_undo_follows_each_grandchild_and_none_can_be_retried(body, is_split, cache):
    """RUN-SAGA-STOP"""
    shop = Shop(lambda run: run.child("deliver", "delivery/1", returns=object), is_split=is_split)
    shop.functions |= {"delivery": body, "parcel": shop.ship}
    shop.down = {"ship a", "refund"}
    shop.durations["ship b"] = 10
    async with shop.worker(cache=cache):
        await shop.start(wait=5)
        assert not shop.tried["refund"]
        await shop.after(30)
        assert shop.tried["refund"]
        assert not await revive(shop.store, "delivery/1")
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "ship b", "refund"]


@each_cache
@in_virtual_time
async def test_a_failure_that_cancels_a_cancellable_child_is_undone_once(cache):
    async def body(run):
        async with asyncio.TaskGroup() as group:
            for item in "ab":
                group.create_task(send(run, item, cancellable=True))

    shop = Shop(body, down={"ship a"})
    shop.functions["parcel"] = shop.ship
    shop.durations["ship b"] = 10
    async with shop.worker(cache=cache):
        assert is_undone(await shop.start())
        await revive(shop.store, ORDER)
        assert is_undone(await shop.repair())
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "ship b", "refund"]


@in_virtual_time
async def test_a_child_with_a_saga_is_undone_first_and_the_wait_is_no_failure(caplog):
    shop = Shop(lambda run: give_up_beside(run, send(run, "a")))
    shop.durations["refund a"] = 10

    @shop.define
    async def parcel(run):
        async with shop.paid(run, "a"):
            await run.awaiting("delivered", bool)

    assert is_undone(await shop.run_order())
    assert shop.done == ["charge", "charge a", "refund a", "refund"]
    assert [line for line in caplog.messages if "too late" not in line] == []


@in_virtual_time
async def test_a_child_that_no_worker_has_taken_is_awaited_and_begins_no_shield():
    shop = Shop(lambda run: give_up_beside(run, send(run, "a", queue="depot")))

    @shop.define
    async def parcel(run):
        await asyncio.shield(shop.step(run, "ship"))

    assert await shop.run_order() is None
    async with shop.worker(), shop.worker("depot"):
        assert is_undone(await shop.after(60))
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize("remedy", ["worker", "give up"])
@in_virtual_time
async def test_the_log_names_a_child_that_has_lost_its_worker(remedy, caplog):
    shop = Shop(lambda run: give_up_beside(run, send(run, "a", queue="depot")))
    async with shop.worker():
        async with shop.worker("depot"):
            await shop.start(wait=2)
        assert await shop.after(200) is None
        (line,) = caplog.messages
        assert "'parcel/a'" in line
        assert line.endswith("durable cancel order/1 --give-up 'durable:stopping 1'")
        if remedy == "give up":
            await shop.cancel()
            await shop.cancel(give_up="durable:stopping 1")
            assert caplog.messages == [line]
        else:
            async with shop.worker("depot"):
                await shop.after(5)
    assert shop.done == ["charge", "ship a", "refund"]


@in_virtual_time
async def test_a_child_that_has_reported_its_result_may_still_crash(monkeypatch):
    async def body(run):
        await send(run, "a")
        raise GiveUp("not shipped")

    shop = Shop(body)
    shop.hopeless = {"ship a"}

    @shop.define
    async def parcel(run):
        with suppress(GiveUp):
            await shop.ship(run)

    async def lose_the_end(turn, *args, **options):
        monkeypatch.undo()
        shop.hopeless.clear()
        await shop.store.hand_back(turn, seconds(10))

    monkeypatch.setattr(shop.store, "finish", lose_the_end)
    assert is_undone(await shop.run_order())
    assert shop.done == ["charge", "refund"]


@each_store
@in_virtual_time
async def test_a_child_whose_records_cannot_be_read_is_awaited(is_split, monkeypatch):
    shop = Shop(gathered, down={"ship a"}, is_split=is_split)
    shop.durations["ship b"] = 10
    load = shop.store.checkpointer.load

    async def load_unless_stopping(workflow, **options):
        if workflow != ORDER and not options.get("skip") and scope.get() == "durable:stopping 1":
            raise NotParsed(workflow, "input", "", "another codec")
        return await load(workflow, **options)

    monkeypatch.setattr(shop.store.checkpointer, "load", load_unless_stopping)
    assert is_undone(await shop.run_order())
    assert shop.done == ["charge", "ship b", "refund"]


@in_virtual_time
async def test_a_child_whose_cleanup_fails_holds_up_nothing():
    shop = Shop(lambda run: give_up_beside(run, send(run, "a")), down={"unlock"})

    @shop.define
    async def parcel(run):
        try:
            await run.awaiting("packed", bool)
        finally:
            await shop.step(run, "unlock")

    assert is_undone(await shop.run_order())
    assert shop.tried == {"charge": 1, "unlock": 1, "refund": 1}


@in_virtual_time
async def test_twin_a_child_outside_the_block_goes_on():
    shop = Shop(one_parcel, down={"ship a"})

    @shop.define
    async def parcel(run):
        await run.sleep("pack", seconds(1 if run.workflow == "parcel/a" else 20))
        await shop.ship(run)

    @shop.define
    async def order(run):
        other = asyncio.create_task(send(run, "b"))
        with suppress(Undone):
            await shop.order(run)
        await other

    assert await shop.run_order() == Finished(None)
    assert shop.done == ["charge", "refund", "ship b"]


@in_virtual_time
async def test_a_child_is_woken_whose_cancellation_a_crash_has_only_recorded():
    shop = Shop(lambda run: give_up_beside(run, send(run, "a")), is_split=True)

    @shop.define
    async def parcel(run):
        await run.awaiting("packed", bool)

    async with shop.worker():
        await shop.start(wait=3)
        await shop.store.checkpointer.supply("parcel/a", keys.CANCEL, "undone")
        assert is_undone(await shop.after(30))
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize("is_split", [False, True])
@in_virtual_time
async def test_twin_waiting_for_a_child_spends_none_of_its_attempts(is_split):
    shop = Shop(lambda run: give_up_beside(run, send(run, "a")), down={"credit"}, is_split=is_split)

    @shop.define
    async def parcel(run):
        await asyncio.shield(shop.step(run, "credit", retry=None))

    backoff = Retry(attempts=3, first=seconds(100), most=seconds(100))
    async with Worker(shop.store, retry=backoff).running(shop.functions):
        assert await shop.start(wait=40) is None
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "credit", "refund"]
