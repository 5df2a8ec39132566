"""Waits below a `Saga.finish` that has succeeded, in a workflow that is cancelled."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_pairs, in_turn
from saga_shop import Checkout, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Finished, Retry
from durable_flow import BlockingRun, Inbox, workflow
from durable_flow._saga.records import describe_kept
from durable_flow.runtime import send, signal
from durable_flow.saga import Saga

HELD_UP = "its cancellation waits for 'delivered', because its saga is past its point of no return"


def for_signal(run):
    return run.awaiting("delivered", bool)


def for_message(run):
    return run.receive("delivered", object, after=None)


async def at_an_event(run):
    delivered = asyncio.Event()
    task = asyncio.create_task(for_signal(run))
    task.add_done_callback(lambda _: delivered.set())
    await delivered.wait()
    await task


async def in_a_race(run):
    tasks = [asyncio.create_task(one) for one in (for_signal(run), run.sleep("late", seconds(900)))]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    await done.pop()


async def deliver(shop):
    await send(shop.store, ORDER, "delivered")
    await signal(shop.store, ORDER, "delivered", True)


each_wait = pytest.mark.parametrize("wait", [for_signal, for_message, at_an_event, in_a_race])


@in_pairs(
    each_cache, each_wait, pytest.mark.parametrize("after", [5, 15], ids=["in the finish", "below"])
)
@in_virtual_time
async def test_a_cancellation_waits_for_it_and_logs_its_name(wait, after, cache, caplog):
    """RUN-SAGA-WAITS"""
    shop = Checkout(below=wait)
    shop.durations["ship"] = 10
    async with shop.worker(cache=cache):
        await shop.start(after)
        assert await shop.cancel() is None
        assert caplog.text.count(HELD_UP) == 1
        assert "--give-up delivered" in caplog.text
        await deliver(shop)
        assert await shop.after(5) == Finished(None)
    assert shop.books == shop.SHIPPED


@in_turn(each_cache, each_wait)
@in_virtual_time
async def test_giving_it_up_ends_the_block_with_a_warning(wait, cache, caplog):
    """RUN-SAGA-PAST, RUN-SAGA-WAITS"""
    shop = Checkout(below=wait)
    async with shop.worker(cache=cache):
        await shop.start()
        assert await shop.cancel() is None
        assert (await shop.cancel(give_up="delivered")).cancelled
    assert shop.books == ("charge", "ship")
    assert "Cancelled ends its saga's block after 'ship' has succeeded" in caplog.text
    assert "has changed nothing" not in caplog.text
    (kept,) = describe_kept(await shop.records())
    assert kept.startswith("The cancellation runs neither 'undo: refund'")


async def with_timeout(run):
    await run.awaiting("delivered", bool, timeout=seconds(100), default=False)


async def in_asyncio_timeout(run):
    with suppress(TimeoutError):
        async with asyncio.timeout(100):
            await for_signal(run)


@each_cache
@pytest.mark.parametrize("wait", [with_timeout, in_asyncio_timeout])
@pytest.mark.parametrize("deadline", [None, seconds(20)])
@in_virtual_time
async def test_its_timeout_still_ends_it(wait, deadline, cache):
    shop = Checkout(below=wait)
    async with shop.worker(cache=cache):
        await shop.start(deadline=deadline)
        assert await (shop.after(30) if deadline else shop.cancel(30)) is None
        assert await shop.after(60) == Finished(None)
    assert shop.books == shop.SHIPPED


@each_cache
@in_virtual_time
async def test_an_inbox_below_it_gets_its_messages(cache):
    async def wait(run):
        news = []
        await Inbox(run, "news", str, news.append).until(lambda: news)

    shop = Checkout(below=wait)
    async with shop.worker(cache=cache):
        await shop.start()
        assert await shop.cancel() is None
        await deliver(shop)
        assert await shop.after(5) == Finished(None)
    assert shop.books == shop.SHIPPED


@in_virtual_time
async def test_a_def_workflow_waits_too():
    shop = Checkout()

    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            shop.finish(saga)
            for_signal(run)
            shop.step(run, "invoice")

    shop.define(workflow(order))
    async with shop.worker():
        await shop.start()
        assert await shop.cancel() is None
        await deliver(shop)
        assert await shop.after(5) == Finished(None)
    assert shop.books == shop.SHIPPED


@in_virtual_time
async def test_twin_a_cancellation_ends_a_wait_after_the_block():
    shop = Checkout()

    @shop.define
    async def order(run):
        await shop.order(run)
        await for_signal(run)

    async with shop.worker():
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.books == shop.SHIPPED


@in_turn(each_cache, pytest.mark.parametrize("is_given_up", [False, True]))
@in_virtual_time
async def test_a_cancellation_in_another_branch_does_not_end_a_wait_below_it(
    is_given_up, cache, caplog
):
    """RUN-SAGA-WAITS"""
    shop = Checkout(below=for_signal)

    async def gift(run):
        async with shop.paid(run, "gift"):
            await run.awaiting("wrapped", bool)

    @shop.define
    async def order(run):
        await asyncio.gather(gift(run), shop.order(run))

    async with shop.worker(cache=cache):
        await shop.start()
        assert await shop.cancel() is None
        assert shop.books[-1] == "refund gift"
        assert HELD_UP in caplog.text
        await (shop.cancel(give_up="delivered") if is_given_up else deliver(shop))
        assert (await shop.after(5)).cancelled
    assert ("invoice" in shop.books) is not is_given_up
    assert "refund" not in shop.books


@in_virtual_time
async def test_a_cancellation_waits_for_the_wait_of_each_finished_block():
    shop = Checkout()

    async def parcel(run, item, pause):
        async with shop.paid(run, item) as saga:
            await shop.finish(saga, f"ship {item}")
            await run.sleep(f"pause {item}", seconds(pause))
            await run.awaiting(f"delivered {item}", bool)
            await shop.step(run, f"invoice {item}", Retry.forever())

    @shop.define
    async def order(run):
        await asyncio.gather(parcel(run, "a", 1), parcel(run, "b", 1), parcel(run, "c", 20))

    async with shop.worker():
        await shop.start(5)
        await shop.cancel()
        for item in "cab":
            assert await shop.after(1) is None
            await signal(shop.store, ORDER, f"delivered {item}", True)
        assert await shop.after(5) == Finished(None)
    assert shop.books[-3:] == ("invoice c", "invoice a", "invoice b")


def for_pickup(run):
    return run.sleep("pickup", seconds(100))


@each_cache
@pytest.mark.parametrize("wait", [for_signal, for_pickup])
@pytest.mark.parametrize("is_given_up", [False, True])
@in_virtual_time
async def test_a_task_group_does_not_cut_the_block_short(is_given_up, wait, cache):
    """RUN-SAGA-WAITS"""
    shop = Checkout(below=wait)

    async def gift(run):
        async with shop.paid(run, "gift"):
            await run.awaiting("wrapped", bool)

    @shop.define
    async def order(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(gift(run))
            group.create_task(shop.order(run))

    async with shop.worker(cache=cache):
        await shop.start()
        assert await shop.cancel() is None
        name = "delivered" if wait is for_signal else "pickup"
        await (shop.cancel(give_up=name) if is_given_up else deliver(shop))
        assert (await shop.after(100)).cancelled
    assert shop.books[-1] == "refund gift"
    assert ("invoice" in shop.books) is not is_given_up
    assert "refund" not in shop.books
