"""`Saga.finish`: before it begins, and until it is answered."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from saga_shop import Checkout, each_cache, errors_in, is_undone
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, Finished, GiveUp, StepFailed
from durable_flow._saga.finish_records import BEGUN, BLOCKED, Finish, finishes_in
from durable_flow._saga.records import BEFORE_FINISH, CANCEL_UNDOES
from durable_flow.fork import fork
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, signal, start
from durable_flow.saga import Saga


async def bug(run):
    raise KeyError


async def new_rule(run):
    raise GiveUp("new rule")


def with_second_carrier():
    shop = Checkout()
    shop.hopeless.add("express")

    async def dispatch(run, saga):
        try:
            await shop.finish(saga, "express")
        except StepFailed:
            await shop.finish(saga)

    shop.dispatch = dispatch
    return shop


@in_virtual_time
async def test_it_records_that_it_begins_and_returns_the_result():
    """RUN-SAGA-BEGIN"""
    shop = Checkout()
    seen = []

    async def ship() -> int:
        seen.extend(finishes_in(await shop.records()))
        return 7

    async def dispatch(run, saga):
        seen.append(await saga.finish("ship", ship))

    shop.dispatch = dispatch
    assert await shop.run_order() == Finished(None)
    assert seen == [Finish("ship", "pending", "#1", "undo: refund", "int"), 7]


@in_virtual_time
async def test_a_refusal_undoes_the_block():
    shop = Checkout()
    shop.hopeless.add("ship")
    assert is_undone(await shop.run_order())
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_another_may_follow_a_refusal():
    shop = with_second_carrier()
    assert await shop.run_order() == Finished(None)
    assert shop.books == shop.SHIPPED
    assert [one.answer for one in finishes_in(await shop.records())] == ["refused", "succeeded"]


# Before it begins


@each_cache
@in_virtual_time
async def test_a_cancel_after_an_approval_that_no_worker_has_read_refunds(cache):
    """RUN-SAGA-BEGIN"""
    shop = Checkout(above=lambda run: run.awaiting("approved", bool))
    await shop.run_order(cache=cache)
    await signal(shop.store, ORDER, "approved", True)
    await shop.cancel()
    async with shop.worker(cache=cache):
        assert (await shop.after(30)).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_a_repaired_run_that_is_cancelled_refunds_as_the_log_says(caplog):
    """RUN-SAGA-BEGIN"""
    shop = Checkout()

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            shop.undo(saga, "refund")
            await shop.step(run, "charge")
            await saga.finish("ship", shop.do, settings["action"])

    settings = {}
    async with shop.worker():
        await shop.start()
        assert BEFORE_FINISH in errors_in(caplog)[0]
        settings["action"] = "ship"
        assert (await shop.cancel()).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_twin_the_finish_of_another_object_or_block_changes_no_advice(caplog):
    shop = Checkout()

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            shop.undo(saga, "refund")
            await bug(run)
            await shop.finish(None)
        async with Saga(run) as saga:
            await saga.finish("ship", shop.do, "ship")

    await shop.run_order()
    assert CANCEL_UNDOES in errors_in(caplog)[0]


@in_virtual_time
async def test_no_second_carrier_is_asked_after_a_cancel():
    """RUN-SAGA-BEGIN"""
    shop = with_second_carrier()
    shop.hopeless, shop.down = set(), {"express"}
    async with shop.worker():
        await shop.start(5)
        assert await shop.cancel(5) is None
        shop.hopeless.add("express")
        assert (await shop.after(60)).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_it_does_not_begin_in_a_block_that_has_caught_the_cancellation():
    """RUN-SAGA-BEGIN"""

    async def swallow(run):
        with suppress(Cancelled):
            await run.awaiting("packed", bool)

    shop = Checkout(above=swallow)
    async with shop.worker():
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_in_finally_it_begins_in_spite_of_a_cancel():
    shop = Checkout()
    shop.durations["rent"] = 20

    @shop.define
    async def order(run):
        try:
            await shop.step(run, "rent")
        finally:
            await shop.order(run)

    async with shop.worker():
        await shop.start(5)
        assert await shop.cancel() == Finished(None)
    assert shop.books == ("rent", *shop.SHIPPED)


@in_virtual_time
async def test_a_fork_before_it_has_not_begun():
    shop = Checkout()
    await shop.run_order()
    await fork(shop.store, ORDER, "order/2", before="ship")
    await fork(shop.store, ORDER, "order/3", before="invoice")
    assert BEGUN + "ship" not in await shop.store.checkpointer.load("order/2")
    await cancel(shop.store, "order/3")
    shop.done.clear()
    async with shop.worker():
        await asyncio.sleep(30)
    assert sorted(shop.done) == ["invoice", "invoice", "ship"]


# Until it is answered


@each_cache
@pytest.mark.parametrize("is_deadline", [False, True])
@pytest.mark.parametrize("is_refused", [False, True])
@in_virtual_time
async def test_a_cancellation_waits_for_its_answer(cache, is_deadline, is_refused):
    """RUN-SAGA-FINISH"""
    shop = Checkout(down=["ship"])
    async with shop.worker(cache=cache):
        await shop.start(5, deadline=seconds(6) if is_deadline else None)
        assert await (shop.after(5) if is_deadline else shop.cancel(5)) is None
        assert shop.books == ("charge",)
        shop.down, shop.hopeless = set(), {"ship"} if is_refused else set()
        assert await shop.after(60) is not None
    assert shop.books == (shop.REFUNDED if is_refused else shop.SHIPPED)


@in_virtual_time
async def test_giving_it_up_refunds_as_the_log_says(caplog):
    shop = Checkout(down=["ship"])
    async with shop.worker():
        await shop.start(5)
        await shop.cancel(5)
        assert "waits for the saga's finishing step 'ship'" in caplog.text
        assert "if you give it up, its saga runs the undos" in caplog.text
        assert (await shop.cancel(give_up="ship")).cancelled
    assert shop.books == shop.REFUNDED
    assert "cleanup" not in caplog.text


@in_virtual_time
async def test_an_error_that_is_marked_final_is_no_refusal(caplog):
    class Permanent(Exception):
        durable_final = True

    async def ship() -> None:
        raise Permanent

    shop = Checkout()
    shop.dispatch = lambda run, saga: saga.finish("ship", ship)
    async with shop.worker():
        assert await shop.start(520) is None
    assert shop.books == ("charge",)
    assert "step 'ship' has failed 10 times, now with Permanent" in errors_in(caplog)[0]


async def in_timeout(run, finish):
    await asyncio.wait_for(finish, 2)


async def refuse_later(run):
    await run.sleep("screen", seconds(2))
    raise GiveUp("fraud")


async def in_gather(run, finish):
    await asyncio.gather(finish, refuse_later(run))


async def in_group(run, finish):
    async with asyncio.TaskGroup() as group:
        group.create_task(finish)
        group.create_task(refuse_later(run))


@in_turn(each_cache, pytest.mark.parametrize("around", [in_timeout, in_gather, in_group]))
@in_virtual_time
async def test_a_timeout_or_a_failure_beside_it_waits_for_its_answer(around, cache):
    """RUN-SAGA-FINISH"""
    shop = Checkout(down=["ship"])
    shop.dispatch = lambda run, saga: around(run, shop.finish(saga))
    async with shop.worker(cache=cache):
        assert await shop.start(10) is None
        assert await shop.repair() is not None
        await shop.cancel()
    assert shop.books[:2] == ("charge", "ship")
    assert "refund" not in shop.books


@pytest.mark.parametrize("give_up", [None, BLOCKED, "ship"])
@pytest.mark.parametrize("added", [new_rule, bug])
@in_virtual_time
async def test_a_deploy_that_hides_a_begun_finish_holds_the_undos(added, give_up, caplog):
    """RUN-SAGA-FINISH"""
    shop = Checkout()
    shop.durations["ship"] = 40
    await shop.run_order()
    shop.above = added
    async with shop.worker():
        assert await shop.cancel(10) is None
        assert "'ship' has begun, and the replay does not reach it" in caplog.text
        if give_up:
            await shop.cancel(give_up=give_up)
        else:
            shop.above = None
        assert await shop.repair() is not None
    assert shop.books == (shop.REFUNDED if give_up else shop.SHIPPED)


@in_virtual_time
async def test_a_patch_just_above_it_sees_that_it_has_begun():
    async def patched(run):
        if await run.patched("rule"):
            await new_rule(run)

    shop = Checkout()
    shop.durations["ship"] = 40
    await shop.run_order()
    shop.above = patched
    async with shop.worker():
        assert await shop.repair() == Finished(None)
    assert shop.books == shop.SHIPPED


@each_cache
@in_virtual_time
async def test_a_cancelled_run_keeps_a_hold_for_its_retries(cache):
    shop = Checkout(down=["ship"], below=lambda run: run.sleep("pause", seconds(5)))

    @shop.define
    async def order(run):
        async with run.hold("customer", Limit("customer", at_once=1)):
            await shop.order(run)

    async with shop.worker(cache=cache):
        await shop.start(5)
        assert await shop.cancel(5) is None
        assert await shop.repair() == Finished(None)
    assert shop.books == shop.SHIPPED


@in_virtual_time
async def test_a_shutdown_ends_a_step_that_it_holds_in_an_aborting_group():
    shop = Checkout(down=["ship"])
    shop.durations["pack"] = 20  # which keeps the pass running

    async def dispatch(run, saga):
        async with asyncio.TaskGroup() as group:
            group.create_task(shop.finish(saga, within=seconds(100)))
            await shop.step(run, "screen")
            raise GiveUp("fraud")

    shop.dispatch = lambda run, saga: asyncio.gather(
        dispatch(run, saga), shop.step(run, "pack"), return_exceptions=True
    )
    await start(shop.store, ORDER)
    async with asyncio.timeout(60), Worker(shop.store, grace=seconds(30)).running(shop.functions):
        await asyncio.sleep(0.3)
    assert shop.tried["ship"] == 1
    async with shop.worker():
        assert await shop.repair() == Finished(None)
    assert shop.books[-2:] == ("ship", "invoice")


@each_cache
@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("has_wait_beside", [False, True])
@pytest.mark.parametrize("end", ["refusal", "error", "timeout"])
@in_virtual_time
async def test_a_result_that_is_supplied_during_an_attempt_outranks_its_failure(
    end, has_wait_beside, is_cancelled, cache
):
    shop = Checkout(down=["ship"])
    labels, beside = [], []

    async def ship() -> object:
        await shop.do("ship")
        await asyncio.sleep(60 if end == "timeout" else 20)
        raise GiveUp("already collected") if end == "refusal" else ConnectionError()

    async def dispatch(run, saga):
        if has_wait_beside:  # whose signal makes the pass read the supplied record
            beside.append(asyncio.create_task(run.awaiting("note", bool)))
        labels.append(await saga.finish("ship", ship, timeout=seconds(30)))

    shop.dispatch = dispatch
    async with shop.worker(cache=cache):
        await shop.start(2)
        shop.down.clear()
        await shop.after(10)
        await shop.store.checkpointer.supply(ORDER, "ship", "parcel 7")
        await signal(shop.store, ORDER, "note", True)
        assert await (shop.cancel(60) if is_cancelled else shop.after(60)) == Finished(None)
    assert labels[0] == labels[-1] == "parcel 7"
    assert shop.books == shop.SHIPPED


@pytest.mark.parametrize("reads", [False, True])
@in_virtual_time
async def test_no_second_carrier_is_asked_after_a_cancel_during_the_refused_attempt(reads):
    """RUN-SAGA-BEGIN"""
    shop = Checkout()

    async def express() -> None:
        await asyncio.sleep(20)
        raise GiveUp("too heavy")

    async def dispatch(run, saga):
        try:
            await saga.finish("express", express)
        except StepFailed:
            if reads:
                await run.awaiting("post", bool)
            await shop.finish(saga)

    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start(15)
        await signal(shop.store, ORDER, "post", True)
        assert (await shop.cancel()).cancelled
    assert shop.books == shop.REFUNDED


@each_cache
@pytest.mark.parametrize("is_fallback", [False, True])
@in_virtual_time
async def test_it_does_not_begin_once_cancel_has_returned(is_fallback, cache):
    """RUN-SAGA-BEGIN"""
    shop = Checkout()

    async def withdraw() -> None:
        await cancel(shop.store, ORDER)
        if is_fallback:
            raise GiveUp("no such street")

    async def dispatch(run, saga):
        try:
            await run.step("withdraw", withdraw, failures=(GiveUp,))
        except StepFailed:
            await shop.finish(saga)
        else:
            await shop.finish(saga)

    shop.dispatch = dispatch
    assert (await shop.run_order(cache=cache)).cancelled
    assert shop.books == shop.REFUNDED
