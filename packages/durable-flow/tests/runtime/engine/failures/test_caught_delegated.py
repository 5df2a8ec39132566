"""Branches that wait for a sign of a task whose cleanup is postponed, or that is cancelled."""

import asyncio
from contextlib import suppress

import pytest
from orders import Orders
from shop import HOUR, Shop
from timed_orders import TimedOrders
from timed_world import in_virtual_time

from durable_core import Cancelled, Finished, Retry
from durable_flow.runtime import Run, cancel, start


@pytest.fixture(autouse=True)
def impatient(tune):
    tune(wait_for_cleanup=0.01)


@pytest.fixture
async def tasks():
    """Tasks whose exceptions a workflow leaves unread, which asyncio would log in a later test."""
    left = []
    yield left
    for task in left:
        task.cancel()
    await asyncio.gather(*left, return_exceptions=True)


async def by_queue(release):
    jobs = asyncio.Queue()

    async def serve():
        await jobs.get()
        await release()
        jobs.task_done()

    async def clean_up():
        jobs.put_nowait("release")
        await jobs.join()

    return asyncio.create_task(serve()), clean_up


async def by_future(release):
    asked = asyncio.Event()
    released = asyncio.get_running_loop().create_future()

    async def serve():
        await asked.wait()
        released.set_result(await release())

    async def clean_up():
        asked.set()
        await asyncio.sleep(0.03)
        await released

    return asyncio.create_task(serve()), clean_up


@pytest.mark.parametrize("delegate", [by_queue, by_future])
@pytest.mark.parametrize(
    ("ending", "log"),
    [("recovers", ["shipped", "released"]), ("fails", ["released"]), ("catches", ["released"])],
)
async def test_a_cleanup_does_not_wait_for_a_task_that_was_held_back(tasks, delegate, ending, log):
    """RUN-CAUGHT-CLEANUP: it runs once, when the block really ends."""
    shop = Shop()
    errors = [ConnectionError()]

    async def ship() -> None:
        if errors:
            raise errors.pop()
        await shop.note("shipped")

    async def order(run: Run):
        task, clean_up = await delegate(lambda: run.step("release", shop.note, "released"))
        tasks.append(task)
        try:
            try:
                await run.step("ship", ship)
            finally:
                await clean_up()
        except ConnectionError:
            if ending != "catches":
                raise

    await start(shop.store, "w")
    async with asyncio.timeout(60):
        for _ in range(2):
            await shop.settle(order, HOUR, retry=Retry(attempts=1 if ending == "fails" else 3))
    assert shop.log == log
    assert isinstance(await shop.result("w"), Finished) is (ending != "fails")


@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_consumer_does_not_wait_for_the_end_mark_of_a_cleanup_that_was_held_back(
    tasks, is_caught
):
    """RUN-CAUGHT-CLEANUP: the producer puts the mark after a step in its `finally`."""
    shop = Shop()
    errors = [ConnectionError()]

    async def fetch() -> str:
        if errors:
            raise errors.pop()
        return "page"

    async def crawl(run: Run):
        pages = asyncio.Queue()

        async def produce():
            try:
                pages.put_nowait(await run.step("fetch", fetch))
            finally:
                await run.step("close", shop.note, "closed")
                pages.put_nowait(None)

        async def consume():
            while page := await pages.get():
                await run.step("save", shop.note, page)

        if is_caught:
            await asyncio.gather(produce(), consume(), return_exceptions=True)
        else:
            producer = asyncio.create_task(produce())
            tasks.append(producer)
            await consume()
            await producer

    await start(shop.store, "w")
    async with asyncio.timeout(60):
        for _ in range(2):
            await shop.settle(crawl, HOUR)
    assert await shop.result("w") == Finished(None)
    assert sorted(shop.log) == (["closed"] if is_caught else ["closed", "page"])


async def test_a_cleanup_does_not_wait_for_a_task_that_is_cancelled_too(caplog):
    """RUN-CANCEL-BRANCHES: the log says that it was cut short."""
    shop = Shop()

    async def order(run: Run):
        task, clean_up = await by_queue(lambda: run.step("release", shop.note, "released"))
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await clean_up()
            raise
        finally:
            task.cancel()  # which also keeps asyncio from logging its exception

    await start(shop.store, "w")
    await shop.settle(order)
    await cancel(shop.store, "w")
    async with asyncio.timeout(60):
        await shop.settle(order)
    assert (await shop.result("w")).cancelled
    assert "cut short" in caplog.text


@pytest.fixture
def shop():
    return Orders()


async def test_the_cleanup_of_a_task_that_is_cancelled_for_a_failure_waits_for_the_retry(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run: Run):
        async def reserve():
            try:
                await asyncio.Event().wait()
            finally:
                await shop.step(run, "release")

        reserving = asyncio.create_task(reserve())
        [shipped] = await asyncio.gather(shop.step(run, "ship"), return_exceptions=True)
        reserving.cancel()
        await asyncio.gather(reserving, return_exceptions=True)
        if isinstance(shipped, Exception):
            raise shipped

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["ship", "release"]


async def test_a_call_of_a_step_function_does_not_wait_for_a_postponed_cleanup(shop):
    """RUN-CAUGHT-CLEANUP: a step that has begun runs to its end."""

    async def order(run: Run):
        refused = asyncio.Event()

        async def pack() -> None:
            await refused.wait()
            await shop.step(run, "label")

        packing = asyncio.ensure_future(run.step("pack", pack))
        await asyncio.sleep(0)
        try:
            await shop.step(run, "ship")
        finally:
            with suppress(ConnectionError):
                await shop.step(run, "release")
            refused.set()
            await packing

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["label", "ship", "release"]


@in_virtual_time
async def test_a_postponed_cleanup_may_wait_for_a_step_that_is_running():
    """RUN-CAUGHT-CLEANUP: it does not get the exception at its event meanwhile."""
    shop, seen = TimedOrders(), []
    shop.outages["ship"] = 1

    async def order(run: Run):
        packed = asyncio.Event()
        packing = asyncio.ensure_future(shop.step(run, "pack", 3))
        packing.add_done_callback(lambda _: packed.set())
        try:
            await shop.step(run, "ship", 0.5)
        finally:
            with suppress(ConnectionError):
                await shop.step(run, "release")
            seen.append(await packed.wait())

    assert await shop.run(order, None) == Finished(None)
    assert seen == [True, True]
