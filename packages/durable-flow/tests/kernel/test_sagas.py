"""What a saga does on the kernel, and has not done before."""

import asyncio
from contextlib import suppress
from itertools import permutations

import anyio
import pytest
from saga_shop import Checkout, Shop, each_cache, is_undone
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp, Retry, cancel, revive, signal, status
from durable_core.errors import RetryRefused
from durable_flow import BlockingRun, workflow
from durable_flow.saga import Saga, Undone


async def bug(run):
    raise KeyError("address")


async def refuse(run):
    raise GiveUp("too heavy")


# `finish`


@in_virtual_time
async def test_finish_reads_the_store_before_it_begins():
    shop = Checkout(above=lambda run: run.step("withdraw", withdraw))

    async def withdraw() -> None:
        await cancel(shop.store, ORDER)

    assert (await shop.run_order()).cancelled
    assert shop.books == shop.REFUNDED


@each_cache
@pytest.mark.parametrize("after", [5, 15], ids=["in the finish", "below"])
@pytest.mark.parametrize("is_given_up", [False, True])
@in_virtual_time
async def test_a_cancellation_waits_for_a_signal_below_finish(is_given_up, after, cache, caplog):
    shop = Checkout(below=lambda run: run.awaiting("delivered", bool))
    shop.durations["ship"] = 10
    async with shop.worker(cache=cache):
        await shop.start(after)
        assert await shop.cancel() is None
        assert "waits for the saga's remaining call 'delivered'" in caplog.text
        if is_given_up:
            assert (await shop.cancel(give_up="delivered")).cancelled
            assert "Cancelled ends its saga's block after 'ship' has succeeded" in caplog.text
        else:
            await signal(shop.store, ORDER, "delivered", True)
            assert await shop.after(5) == Finished(None)
    assert shop.books == (("charge", "ship") if is_given_up else shop.SHIPPED)


async def late_undo(run, saga, shop):
    shop.undo(saga, "void")


@pytest.mark.parametrize(
    "below", [lambda run, *_: bug(run), lambda run, *_: refuse(run), late_undo]
)
@in_virtual_time
async def test_a_run_that_fails_below_finish_stays_failed_and_undoes_nothing(below):
    shop = Checkout()

    async def dispatch(run, saga):
        await shop.finish(saga)
        await below(run, saga, shop)

    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start()
        assert not (await shop.cancel()).cancelled
        assert (await shop.cancel(dismiss=True)).cancelled
    assert shop.books == ("charge", "ship")


@in_virtual_time
async def test_a_failed_step_in_a_shield_is_retried_before_a_cancellation_undoes_the_block():
    shop = Shop(lambda run: asyncio.shield(shop.step(run, "ship", None)), down=["ship"])
    async with shop.worker():
        await shop.start()
        assert "retry it, or give it up" in (await shop.cancel()).reason
        await shop.repair()
        await shop.revive()
    assert shop.done == ["charge", "ship"]


@pytest.mark.parametrize("where", ["in the block", "in a gather"])
@in_virtual_time
async def test_a_task_group_does_not_cut_a_block_below_finish_for_a_cancellation(where):
    async def deliver(run):
        sleep = run.sleep("delivery", seconds(100))
        await (sleep if where == "in the block" else asyncio.gather(sleep))

    async def order(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(shop.order(run))
            group.create_task(run.awaiting("other", bool))

    shop = Checkout(below=deliver)
    shop.define(workflow(order))
    async with shop.worker():
        await shop.start()
        assert await shop.cancel() is None
        assert (await shop.after(100)).cancelled
    assert shop.books == shop.SHIPPED


# `finish_on`


def rental(timeout=None, *, is_def=False):
    shop = Checkout()
    shop.dispatch = lambda run, saga: saga.finish_on("collected", bool, timeout=timeout)

    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            shop.dispatch(run, saga)
            shop.step(run, "invoice")

    if is_def:
        shop.define(workflow(order))
    return shop


@pytest.mark.parametrize("is_def", [False, True])
@pytest.mark.parametrize("worker", ["waits", "is down", "is in a step"])
@pytest.mark.parametrize("is_signal_first", [True, False])
@in_virtual_time
async def test_finish_on_goes_by_arrival(is_signal_first, worker, is_def):
    shop = rental(is_def=is_def)
    shop.durations["charge"] = 20 if worker == "is in a step" else 0
    shop.durations["invoice"] = shop.durations["refund"] = 3

    async def arrive():
        events = [signal(shop.store, ORDER, "collected", True), cancel(shop.store, ORDER)]
        for event in events if is_signal_first else reversed(events):
            await event
            await asyncio.sleep(1)

    async with shop.worker():
        await shop.start(5)
        if worker != "is down":
            await arrive()
            await shop.after(30)
    if worker == "is down":
        await arrive()
    async with shop.worker():
        ended = await shop.after(30)
    assert ended == Finished(None) if is_signal_first else ended.cancelled
    assert shop.books == (("charge", "invoice") if is_signal_first else shop.REFUNDED)


@pytest.mark.parametrize("by_deadline", [False, True])
@pytest.mark.parametrize("order", list(permutations(["timeout", "cancel", "signal"])), ids=" ".join)
@in_virtual_time
async def test_finish_on_takes_no_signal_that_has_come_after_a_cancellation(order, by_deadline):
    after = {event: seconds(100 * number) for number, event in enumerate(order, 1)}
    shop = rental(after["timeout"])
    async with shop.worker():
        await shop.start(deadline=after["cancel"] if by_deadline else None)
    for event in order:
        await asyncio.sleep(100)
        if event == "signal":
            await signal(shop.store, ORDER, "collected", True)
        elif event == "cancel" and not by_deadline:
            await cancel(shop.store, ORDER)
    async with shop.worker():
        await shop.after(30)
    is_in_time = after["signal"] < after["cancel"]
    assert shop.books[:2] == (("charge", "invoice") if is_in_time else shop.REFUNDED)


@pytest.mark.parametrize("is_in_time", [False, True])
@in_virtual_time
async def test_finish_on_compares_its_signal_with_a_deadline_that_is_noted_already(is_in_time):
    shop = rental()
    shop.above = lambda run: asyncio.shield(run.sleep("pack", seconds(300)))
    async with shop.worker():
        await shop.start(deadline=seconds(100))
    await asyncio.sleep(10 if is_in_time else 100)
    await signal(shop.store, ORDER, "collected", True)
    await asyncio.sleep(300)
    async with shop.worker():
        await shop.after(30)
    assert shop.books == (("charge", "invoice") if is_in_time else shop.REFUNDED)


@each_cache
@in_virtual_time
async def test_the_timeout_of_finish_on_undoes_the_block_for_good(cache):
    shop = rental(seconds(10))
    shop.down.add("refund")
    async with shop.worker(cache=cache):
        await shop.start()
        assert not (await signal(shop.store, ORDER, "collected", True)).first
        assert "undone: 'collected' did not come within 0:00:10" in (await shop.repair()).reason
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_finish_on_returns_the_signal_even_if_that_is_none():
    shop, got = Checkout(), []

    async def dispatch(run, saga):
        got.append(await saga.finish_on("collected", object, timeout=seconds(100)))

    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start()
        await signal(shop.store, ORDER, "collected", None)
        assert await shop.after(5) == Finished(None)
    assert got == [None]


# An undone saga


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("trouble", ["down", "hopeless"])
@in_virtual_time
async def test_no_retry_reopens_an_undone_saga(trouble, force):
    shop = Shop()
    getattr(shop, trouble).add("ship")
    async with shop.worker():
        await shop.start()
        await shop.repair()
        with pytest.raises(RetryRefused, match="its saga is undone"):
            await revive(shop.store, ORDER, force=force)
        assert (await shop.cancel()).cancelled
    assert shop.tried == {"charge": 1, "ship": 1, "refund": 1}


@in_virtual_time
async def test_a_forced_retry_of_a_later_failure_leaves_the_saga_undone():
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except Undone:
            await shop.step(run, "apologize")
            if shop.down:
                raise KeyError from None

    async with shop.worker():
        await shop.start()
        shop.down.clear()
        await revive(shop.store, ORDER, force=True)
        assert await shop.after(5) == Finished(None)
    assert shop.done == ["charge", "refund", "apologize"]


@in_virtual_time
async def test_a_later_step_may_take_the_name_of_a_stopped_one():
    hourly = Retry(first=seconds(3600), most=seconds(3600))
    shop = Shop(down=["pack"])

    async def pack(run):
        await shop.step(run, "pack", hourly)
        shop.done.append("went on")

    async def refuse_later(run):
        await run.sleep("patience", seconds(5))
        shop.down.clear()
        await refuse(run)

    @shop.define
    async def order(run):
        with suppress(Undone):
            async with shop.paid(run):
                await asyncio.gather(pack(run), refuse_later(run))
        await shop.step(run, "pack", hourly)
        await run.sleep("until a replay", seconds(5))

    async with shop.worker():
        assert await shop.start(4000) == Finished(None)
    assert shop.done == ["charge", "refund", "pack"]


@in_virtual_time
async def test_a_cancel_scope_of_anyio_waits_for_the_undos():
    shop = Shop(lambda run: run.awaiting("packed", bool))
    shop.durations["refund"] = 10

    @shop.define
    async def order(run):
        with anyio.move_on_after(5):
            await shop.order(run)
        await shop.step(run, "mail")

    assert await shop.run_order() == Finished(None)
    assert shop.done == ["charge", "refund", "mail"]


@in_virtual_time
async def test_the_undos_wait_for_the_retry_of_a_cleanup_without_a_policy():
    async def locked(run):
        try:
            await run.awaiting("packed", bool)
        finally:
            await shop.step(run, "unlock", None)

    shop = Shop(lambda run: asyncio.gather(locked(run), refuse(run)), down=["unlock"])
    async with shop.worker():
        assert not is_undone(await shop.start())
        await shop.repair()
        await shop.revive()
        assert is_undone(await shop.after(5))
    assert shop.done == ["charge", "unlock", "refund"]


@in_virtual_time
async def test_a_task_that_outlives_its_stopped_saga_does_not_fail_the_workflow():
    shop = Shop(lambda run: run.awaiting("packed", bool))

    async def in_group(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(shop.order(run))
            group.create_task(tidy(run))

    async def tidy(run):
        try:
            await run.awaiting("never", bool)
        finally:
            await shop.step(run, "tidy")

    @shop.define
    async def order(run):
        booking = asyncio.create_task(in_group(run))
        await run.sleep("patience", seconds(5))
        return booking.done()

    assert await shop.run_order() == Finished(False)
    assert shop.done == ["charge", "refund", "tidy"]


# Deploys


def deploy(shop, *blocks):
    """Runs a saga for each list, side by side. It has an undo, and then steps."""

    async def saga(run, undo, *steps):
        with suppress(Undone):
            async with Saga(run) as block:
                shop.undo(block, undo)
                for step in steps:
                    await shop.step(run, step)

    @shop.define
    @workflow
    async def order(run) -> None:
        await asyncio.gather(*(saga(run, *block) for block in blocks))


@in_virtual_time
async def test_a_saga_that_a_deploy_puts_in_the_place_of_an_undone_one_completes():
    shop = Shop(down={"ship", "refund"})
    deploy(shop, ["refund", "charge", "ship"])
    await shop.run_order()
    deploy(shop, ["unlock", "lock"], ["refund", "charge", "ship"])
    async with shop.worker():
        assert await shop.repair() == Finished(None)
    assert shop.done == ["charge", "lock", "refund"]


@in_virtual_time
async def test_an_added_step_that_fails_above_the_undos_is_refused():
    shop = Shop(lambda run: run.awaiting("packed", bool), down=["audit"])
    await shop.run_order()

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            await shop.step(run, "audit")
            shop.undo(saga, "refund")
            await shop.step(run, "charge")

    await signal(shop.store, ORDER, "packed", True)
    assert "would hide 'charge'" in (await shop.run_order()).reason


@pytest.mark.parametrize("added", [bug, refuse])
@in_virtual_time
async def test_no_failure_that_a_deploy_adds_undoes_a_completed_block(added):
    shop = Shop()

    @shop.define
    async def order(run):
        await shop.order(run)
        await run.awaiting("closed", bool)

    await shop.run_order()
    shop.body = added
    async with shop.worker():
        assert not (await shop.cancel()).cancelled
    assert shop.done == ["charge", "ship"]


@in_virtual_time
async def test_a_cancelled_run_stays_failed_until_its_code_reaches_the_saga_again():
    shop = Shop(bug)
    await shop.run_order()

    @shop.define
    @workflow
    async def order(run) -> None:
        raise NameError

    async with shop.worker():
        await shop.cancel()
        assert (await status(shop.store, ORDER)).state == "failed"
        shop.functions["order"] = shop.order
    async with shop.worker():
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund"]


# The result


async def caught_bug(shop, run):
    with suppress(KeyError):
        async with shop.paid(run):
            await bug(run)
    await run.awaiting("never", bool)


async def completed(shop, run):
    async with shop.paid(run):
        pass
    await run.awaiting("never", bool)


def in_saga(body):
    async def order(shop, run):
        async with shop.paid(run):
            await body(run)

    return order


@pytest.mark.parametrize(
    ("body", "request_", "ending"),
    [
        (in_saga(refuse), None, "undone"),
        (in_saga(bug), None, "abandoned"),
        (in_saga(bug), {}, "undone"),
        (in_saga(bug), {"dismiss": True}, "undone"),
        (in_saga(lambda run: run.awaiting("never", bool)), {}, "undone"),
        (in_saga(refuse), {"give_up": "undo: refund"}, "abandoned"),
        (caught_bug, {}, "abandoned"),
        (completed, {}, None),
    ],
)
@in_virtual_time
async def test_a_result_tells_an_undone_saga_from_an_abandoned_one(body, request_, ending):
    shop = Shop(down=["refund"] if "give_up" in (request_ or {}) else [])

    @workflow
    async def order(run) -> None:
        await body(shop, run)

    shop.define(order)
    async with shop.worker():
        await shop.start()
        if request_ is not None:
            await shop.cancel(**request_)
        ended = await order.result(shop.store, 1)
    assert ended == await shop.after(0)
    assert (ended.saga, ended.cancelled) == (ending, request_ is not None)
    assert ("refund" in shop.done) == (ending == "undone")
