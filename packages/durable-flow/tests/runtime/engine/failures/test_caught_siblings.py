"""A branch that gets its turn while a step's exception ends the workflow has not acted on it."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress

import anyio
import pytest
from orders import HOUR, ORDER, Orders
from timed_orders import TimedOrders
from timed_world import in_virtual_time

from durable_core import Failed, Finished, Retry, keys
from durable_core.errors import Suspended
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, history, revive
from durable_flow.runtime.execution import ALIVE, BUDGET, resume


async def by_gather(*branches):
    return await asyncio.gather(*branches)


async def by_task_group(*branches):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(branch) for branch in branches]
    return [task.result() for task in tasks]


def one_at_a_time(shop, combine):
    """The second branch begins a few turns of the loop after the first has raised."""

    async def order(run: Run):
        slots = asyncio.Semaphore(1)

        async def ship():
            async with slots:
                return await shop.step(run, "ship")

        async def write():
            async with slots:
                return await asyncio.gather(shop.step(run, "letter"), shop.step(run, "invoice"))

        return await combine(ship(), write())

    return order


@pytest.mark.parametrize("combine", [by_gather, by_task_group])
async def test_the_next_branch_at_a_semaphore_does_not_prevent_the_retry(combine):
    """RUN-CAUGHT"""
    shop = Orders()
    ended = await shop.run(one_at_a_time(shop, combine), ship=1)
    assert ended == Finished(["ship", ["letter", "invoice"]])
    assert shop.done == ["ship", "letter", "invoice"]


async def test_the_next_branch_does_not_prevent_the_retry_in_a_plain_function():
    """RUN-CAUGHT RUN-BLOCKING"""
    shop = Orders()

    @workflow
    def order(run: BlockingRun) -> object:
        return run.call(one_at_a_time(shop, by_gather))

    assert await shop.run(order, ship=1) == Finished(["ship", ["letter", "invoice"]])


async def test_a_sibling_that_goes_on_after_the_function_has_raised_does_not_prevent_the_retry():
    """RUN-CAUGHT: its step has raised in the same turn of the loop."""
    shop = Orders()

    async def order(run: Run):
        async def write():
            try:
                return await shop.step(run, "letter")
            except ConnectionError:
                return await shop.step(run, "mail")

        tasks = [asyncio.ensure_future(shop.step(run, "ship")), asyncio.create_task(write())]
        return len([await one for one in asyncio.as_completed(tasks)])

    assert await shop.run(order, ship=1, letter=1) == Finished(2)


@asynccontextmanager
async def asyncio_group():
    async with asyncio.TaskGroup() as group:
        yield lambda function: group.create_task(function())


class OwnGroup(asyncio.TaskGroup):
    pass


@asynccontextmanager
async def subclass_in_a_stack():
    async with AsyncExitStack() as stack:
        group = await stack.enter_async_context(OwnGroup())
        yield lambda function: group.create_task(function())


@asynccontextmanager
async def anyio_group():
    async with anyio.create_task_group() as group:
        yield group.start_soon


def beside_a_slow_group(shop, open_group, is_member):
    """A task outside a group makes a call while the group waits for a cancelled step to end."""

    async def order(run: Run):
        has_begun, is_cancelled, has_called = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def pack() -> None:
            has_begun.set()
            try:
                if not shop.tried["pack"]:
                    shop.tried["pack"] += 1
                    await asyncio.Future()
            except asyncio.CancelledError:
                is_cancelled.set()
                with anyio.CancelScope(shield=True):
                    await has_called.wait()
                    await asyncio.sleep(0.02)
                raise

        async def ship() -> str:
            await has_begun.wait()
            return shop.apply("ship")

        async def write():
            await is_cancelled.wait()
            has_called.set()
            await shop.step(run, "letter")

        writing = asyncio.create_task(write())
        async with open_group() as start:
            start(lambda: run.step("ship", ship))
            if is_member:
                start(lambda: run.step("pack", pack))
            else:
                await run.step("pack", pack)
        writing.cancel()
        return "shipped"

    return order


@pytest.mark.parametrize("is_member", [True, False], ids=["in a task", "in the block"])
@pytest.mark.parametrize("open_group", [asyncio_group, anyio_group, subclass_in_a_stack])
async def test_a_call_beside_a_task_group_that_is_failing_does_not_prevent_the_retry(
    open_group, is_member
):
    """RUN-CAUGHT-UNREAD: the group has read the exception, and will raise it."""
    shop = Orders()
    order = beside_a_slow_group(shop, open_group, is_member)
    assert await shop.run(order, ship=1) == Finished("shipped")
    assert shop.done == ["ship"]


@pytest.mark.parametrize("attempts", [1, 3])
async def test_the_call_follows_once_the_failure_of_the_group_is_caught(attempts):
    """RUN-CAUGHT-UNREAD, RUN-CAUGHT"""
    shop = Orders()

    async def order(run: Run):
        try:
            return await beside_a_slow_group(shop, asyncio_group, is_member=True)(run)
        except ExceptionGroup:
            return await shop.step(run, "refund")

    assert await shop.run(order, attempts, ship=1) == Finished("refund")
    assert shop.done.count("refund") == shop.tried["ship"] == 1


@pytest.fixture
def shop():
    return Orders()


async def test_a_step_is_revived_although_a_sibling_made_a_call_while_it_was_parked(shop):
    """RUN-STEP-RETRY"""

    async def order(run: Run):
        async def notify():
            await shop.step(run, "mail")
            await run.sleep("pause", HOUR)

        await asyncio.gather(notify(), shop.step(run, "ship", retry=Retry(attempts=1)))

    assert isinstance(await shop.run(order, ship=1), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(order) == Finished(None)


async def exception_records(shop):
    return [key for key in await shop.records() if key.startswith(keys.AGAIN)]


def tasks_behind_a_lock(shop, run, *names):
    lock = asyncio.Lock()

    async def one(name):
        async with lock:
            await asyncio.sleep(0)
            await shop.step(run, name)

    return [asyncio.create_task(one(name)) for name in names]


async def test_under_resume_a_sibling_beside_a_cleanup_records_nothing(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run: Run):
        shipping, mailing = tasks_behind_a_lock(shop, run, "ship", "mail")
        try:
            await asyncio.gather(shipping, mailing)
        finally:
            await mailing

    shop.outages["ship"] = 1
    holder = await shop.store.checkpointer.claim(ORDER, BUDGET, ALIVE)
    with pytest.raises(ConnectionError):
        await resume(shop.store.checkpointer, holder, order)
    assert (shop.done, await exception_records(shop)) == (["mail"], [])


async def test_exceptions_are_recorded_once_although_their_write_is_cancelled(shop, monkeypatch):
    """RUN-CAUGHT"""
    record, tasks = shop.store.checkpointer.record, []

    async def cancelling(holder, key, value, **options):
        recorded = await record(holder, key, value, **options)
        if key == history.attempt_key("ship", 2) and tasks[0].cancel():
            await asyncio.sleep(0)
        return recorded

    async def order(run: Run):
        for _ in range(2):
            with suppress(ConnectionError):
                return await shop.step(run, "ship")
        tasks.append(asyncio.ensure_future(shop.step(run, "mail")))
        await asyncio.wait(tasks)
        return await shop.step(run, "refund")

    monkeypatch.setattr(shop.store.checkpointer, "record", cancelling)
    assert await shop.run(order, ship=2) == Finished("refund")
    assert len(await exception_records(shop)) == 2


@pytest.mark.slow
@in_virtual_time
async def test_a_branch_does_not_get_the_exception_once_the_pass_has_suspended():
    """RUN-CAUGHT-CLEANUP"""
    shop, seen, shared = TimedOrders(), [], asyncio.Event()
    shop.outages["ship"] = 1

    async def order(run: Run):
        with suppress(ConnectionError):
            try:
                await shop.step(run, "ship")
            finally:
                await shop.step(run, "release")
        try:
            await shop.step(run, "refund")
        except Suspended:
            try:
                await shared.wait()
            except BaseException as error:
                seen.append(type(error))
                raise

    assert await shop.run(order, None) == Finished(None)
    assert (seen, shop.done) == ([asyncio.CancelledError], ["release", "refund"])
