"""A step that fails in a background task is retried, whatever it passes through on its way out."""

import asyncio
from contextlib import suppress

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Failed, Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, cancel, start


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def through_wait(shop, run):
    task = asyncio.create_task(shop.step(run, "ship"))
    await asyncio.wait([task])
    task.result()


async def through_gather(shop, run):
    await asyncio.gather(shop.step(run, "ship"))


async def through_group(shop, run):
    async with asyncio.TaskGroup() as group:
        group.create_task(shop.step(run, "ship"))


async def through_with(shop, run):
    async with asyncio.Semaphore(1), asyncio.timeout(3600):
        await shop.step(run, "ship")


async def through_except(shop, run):
    try:
        await shop.step(run, "ship")
    except ConnectionError as error:
        raise RuntimeError("ship is away") from error


async def through_cleanup(shop, run):
    try:
        await shop.step(run, "ship")
    finally:
        await shop.step(run, "release")


WAYS = pytest.mark.parametrize(
    "way",
    [through_wait, through_gather, through_group, through_with, through_except, through_cleanup],
)


def with_background(shop, way):
    async def order(run: Run):
        shipping = asyncio.create_task(way(shop, run))
        try:
            for number in range(4):
                await shop.step(run, f"letter {number}")
            await run.sleep("a while", HOUR)
            await shipping
        finally:
            shipping.cancel()

    return order


def shipments(shop):
    return [what for what in shop.done if not what.startswith("letter")]


@in_turn(WAYS, POLICIES)
async def test_the_workflow_recovers(shop, way):
    """RUN-CAUGHT-UNREAD"""
    assert await shop.run(with_background(shop, way), attempts=4, ship=2) == Finished(None)
    assert shipments(shop) == ["ship", "release"][: 1 + (way is through_cleanup)]


@WAYS
async def test_a_plain_function_recovers_too(way):
    """RUN-CAUGHT-UNREAD RUN-BLOCKING"""
    shop = Orders()

    @workflow
    def order(run: BlockingRun) -> None:
        run.call(with_background(shop, way))

    assert await shop.run(order, ship=1) == Finished(None)


@in_turn(WAYS, POLICIES)
async def test_the_workflow_goes_on_after_the_last_attempt(shop, way):
    """RUN-CAUGHT-UNREAD: until it reads the exception."""
    ended = await shop.run(with_background(shop, way), ship=99)
    assert isinstance(ended, Failed)
    assert "retry=" not in ended.reason  # it has had its attempts, and has caught nothing
    assert "letter 3" in shop.done
    assert shipments(shop) == ["release"] * (way is through_cleanup)


async def test_a_cleanup_waits_for_the_retry_while_the_workflow_sleeps(shop):
    """RUN-CAUGHT-UNREAD: no new call follows."""

    async def order(run: Run):
        shipping = asyncio.create_task(through_cleanup(shop, run))
        await run.sleep("a while", HOUR)
        await shipping

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["ship", "release"]


async def test_a_gather_that_nobody_awaits_yet_recovers(shop):
    """RUN-CAUGHT-UNREAD: the exception lies in its future."""

    async def order(run: Run):
        shipping = asyncio.gather(shop.step(run, "ship"))
        for number in range(4):
            await shop.step(run, f"letter {number}")
        await shipping

    assert await shop.run(order, ship=1) == Finished(None)


async def test_background_tasks_at_one_semaphore_recover(shop):
    """RUN-CAUGHT-UNREAD: the failure wakes the next one."""

    async def order(run: Run):
        slots = asyncio.Semaphore(1)

        async def one(name):
            async with slots:
                return await shop.step(run, name)

        tasks = [asyncio.create_task(one(name)) for name in "abc"]
        await run.sleep("a while", HOUR)
        return [await task for task in tasks]

    assert await shop.run(order, b=1) == Finished([*"abc"])


@in_turn(pytest.mark.parametrize(("outages", "done"), [(1, ["ship"]), (99, ["refund"])]), POLICIES)
async def test_nothing_follows_from_a_variable_that_the_task_has_set(shop, outages, done):
    """RUN-CAUGHT-UNREAD: until the exception is recorded."""

    async def order(run: Run):
        failed = []

        async def ship():
            try:
                await shop.step(run, "ship")
            except ConnectionError:
                failed.append(True)
                raise

        shipping = asyncio.create_task(ship())
        for number in range(3):
            await shop.step(run, f"letter {number}")
        if failed:
            await shop.step(run, "refund")
        await run.sleep("a while", HOUR)
        with suppress(ConnectionError):
            await shipping

    assert await shop.run(order, ship=outages) == Finished(None)
    assert shipments(shop) == done


@in_turn(pytest.mark.parametrize("kind", [set, list]), POLICIES)
async def test_a_task_that_only_leaves_its_collection_holds_back_nothing(shop, kind):
    """RUN-CAUGHT-UNREAD: that is how asyncio's manual keeps a task that nobody awaits."""

    async def order(run: Run):
        tasks = kind([asyncio.create_task(shop.step(run, "ship"))])
        for task in tasks:
            task.add_done_callback(tasks.discard if kind is set else tasks.remove)
        for number in range(4):
            await shop.step(run, f"letter {number}")

    shop.outages["ship"] = 99
    await start(shop.store, ORDER)
    assert await shop.work(order, hours=1) == Finished(None)


@pytest.mark.parametrize("is_plain", [False, True], ids=["async", "def"])
async def test_a_failure_that_is_handled_after_a_wait_needs_no_retry(shop, is_plain):
    """RUN-CAUGHT-UNREAD: a wait that has not returned has told nobody, so the sibling goes on."""

    async def letters(run: Run):
        for number in range(4):
            await shop.step(run, f"letter {number}")

    async def order(run: Run):
        shipping = asyncio.create_task(shop.step(run, "ship"))
        writing = asyncio.create_task(letters(run))
        await asyncio.wait([shipping, writing])
        writing.result()
        if shipping.exception():
            await shop.step(run, "refund")

    @workflow
    def plain(run: BlockingRun) -> None:
        run.call(order)

    shop.outages["ship"] = 1
    await start(shop.store, ORDER)
    assert await shop.work(plain if is_plain else order, hours=1) == Finished(None)
    assert shipments(shop) == ["refund"]


@in_turn(pytest.mark.parametrize("outages", [1, 99]), POLICIES)
async def test_what_follows_from_a_wait_that_has_returned_stays_true(shop, outages):
    """RUN-CAUGHT-UNREAD: although nobody reads the exception, no order is refunded and shipped."""

    async def letters(run: Run):
        for number in range(4):
            await shop.step(run, f"letter {number}")

    async def order(run: Run):
        parcels = []

        async def ship():
            parcels.append(await shop.step(run, "ship"))

        await asyncio.wait([asyncio.create_task(ship()), asyncio.create_task(letters(run))])
        if not parcels:
            await shop.step(run, "refund")
        await run.sleep("a while", HOUR)

    assert await shop.run(order, ship=outages) == Finished(None)
    assert shipments(shop) == ["ship" if outages == 1 else "refund"]


async def test_a_return_that_only_hides_the_suspension_does_not_prevent_the_retry(shop):
    """RUN-CAUGHT-UNREAD: the suspension ends the tasks, so `asyncio.wait` returns."""

    async def letters(run: Run):
        for number in range(4):
            await shop.step(run, f"letter {number}")

    async def order(run: Run):
        branches = [through_with(shop, run), letters(run)]
        await asyncio.wait([asyncio.create_task(branch) for branch in branches])

    assert await shop.run(order, ship=1) == Finished(None)
    assert shipments(shop) == ["ship"]


async def test_an_unread_exception_causes_no_retry_of_a_cancelled_workflow(shop, caplog):
    """RUN-CAUGHT-UNREAD: the next pass raises `Cancelled` at that step."""

    async def ship() -> None:
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(HOUR / 360)  # so the next call looks for that
        raise ConnectionError

    async def order(run: Run):
        ended = asyncio.Event()

        async def shipping():
            try:
                await run.step("ship", ship)
            finally:
                ended.set()

        async def mailing():
            await ended.wait()
            await shop.step(run, "mail")

        first = asyncio.create_task(shipping())
        await asyncio.create_task(mailing())
        await first

    assert await shop.run(order) == Failed("enough", cancelled=True)
    assert shop.done == []
    assert "attempt 1 failed" not in caplog.text
