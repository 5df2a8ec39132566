"""After a task has got an exception from a future, each Python shows its frames differently."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Finished
from durable_flow.runtime import Run, cancel, signal


async def stop_a_task():
    task = asyncio.create_task(asyncio.Event().wait())
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


async def time_out():
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.sleep(3600), 0.01)


async def in_a_function(work):
    await work()


async def in_a_generator(work):
    async def results():
        yield await work()

    try:
        pass
    finally:
        async for _ in results():
            pass


async def cancel_after_approval(shop, order):
    assert await shop.run(order) is None
    await signal(shop.store, ORDER, "approved", True)
    await cancel(shop.store, ORDER)
    assert (await shop.work(order)).cancelled


async def in_an_exit(work):
    async with AsyncExitStack() as stack:
        stack.push_async_callback(work)


THROWS = pytest.mark.parametrize("throw", [stop_a_task, time_out])
WAYS = pytest.mark.parametrize("way", [in_a_function, in_a_generator, in_an_exit])


@THROWS
@WAYS
@POLICIES
async def test_a_helper_of_a_cleanup_waits_for_the_retry(policy, way, throw):
    """RUN-CAUGHT-CLEANUP"""
    shop = Orders(policy)

    async def order(run: Run):
        async def release():
            await throw()
            await shop.step(run, "release")

        try:
            return await shop.step(run, "ship")
        finally:
            await way(release)

    assert await shop.run(order, ship=1) == Finished("ship")
    assert shop.done == ["ship", "release"]


async def test_a_helper_through_which_its_own_timeout_passes_waits_for_the_retry(policy):
    """RUN-CAUGHT-CLEANUP"""
    shop = Orders(policy)

    async def order(run: Run):
        async def release():
            with suppress(TimeoutError):
                try:
                    async with asyncio.timeout(0.01):
                        await asyncio.sleep(3600)
                finally:
                    await shop.step(run, "release")

        try:
            return await shop.step(run, "ship")
        finally:
            await release()

    assert await shop.run(order, ship=1) == Finished("ship")
    assert shop.done == ["ship", "release"]


@THROWS
@in_turn(WAYS, POLICIES)
async def test_a_helper_may_wait_while_another_branch_has_overlooked_it(policy, way, throw):
    """RUN-CANCEL-RACE"""
    shop = Orders(policy)

    async def order(run: Run):
        async def race():
            await asyncio.wait([asyncio.ensure_future(run.awaiting("paid", bool))])

        async def release():
            await throw()
            await run.sleep("grace", HOUR)
            await shop.step(run, "release")

        async def reserve():
            try:
                await run.awaiting("packed", bool)
            finally:
                await way(release)

        async with asyncio.TaskGroup() as group:
            group.create_task(race())
            await asyncio.sleep(0)
            group.create_task(reserve())

    await cancel_after_approval(shop, order)
    assert shop.done == ["release"]


async def test_a_generator_in_the_cleanup_of_a_helper_is_protected(policy):
    """RUN-CANCEL-CLEANUP"""
    shop = Orders(policy)

    async def order(run: Run):
        async def release():
            await stop_a_task()
            await shop.step(run, "release")

        await run.awaiting("approved", bool)
        await in_a_generator(release)
        await shop.step(run, "mail")

    await cancel_after_approval(shop, order)
    assert shop.done == ["release"]


async def test_the_code_after_a_bare_yield_is_not_protected(policy):
    """RUN-CANCEL-YIELD"""
    shop = Orders(policy)

    async def order(run: Run):
        @asynccontextmanager
        async def payment():
            yield
            await stop_a_task()
            await shop.step(run, "capture")

        async with payment():
            await run.awaiting("approved", bool)

    await cancel_after_approval(shop, order)
    assert shop.done == []
