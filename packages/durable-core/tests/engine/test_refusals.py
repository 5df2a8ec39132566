"""A program whose order could matter is refused before it acts, whatever it catches."""

import asyncio
import functools
from contextlib import suppress
from datetime import timedelta

import anyio
import pytest

from durable_core import Finished, Retry, SizeLimits, Worker, set_limits
from durable_core.errors import Misconfigured

DAY = timedelta(days=1)


async def task_group(run, step):
    async with asyncio.TaskGroup() as group:
        group.create_task(step("a"))


async def gathered_helpers(run, step):
    async def book(name):
        await step(name)

    await asyncio.gather(book("a"), book("b"))


async def gathered_with_a_timer(run, step):
    await asyncio.gather(step("a"), asyncio.sleep(0))


async def race(run, step):
    await asyncio.wait([asyncio.create_task(step("a"))], return_when=asyncio.FIRST_COMPLETED)


async def shielded(run, step):
    await asyncio.shield(step("a"))


async def timeout(run, step):
    async with asyncio.timeout(60):
        await asyncio.sleep(0)
        await step("a")


async def timeout_around_a_gather(run, step):
    async with asyncio.timeout(60):
        await asyncio.gather(step("a"), step("b"))


async def wait_for(run, step):
    await asyncio.wait_for(run.awaiting("approved", bool), 60)


async def timeout_of_anyio(run, step):
    with anyio.fail_after(60):
        await step("a")


async def task_left_behind(run, step):
    async def remind():
        await asyncio.sleep(60)
        await step("remind")

    reminding = asyncio.create_task(remind())
    await run.awaiting("approved", bool)
    reminding.cancel()


async def call_in_a_step(run, step):
    async def outer() -> None:
        await step("inner")

    await run.step("outer", outer, retry=Retry())


async def option_of_a_step(run, step):
    await step("a", timeout=DAY)


async def counted_losses(run, step):
    await step("a", retry=Retry(count_lost=True))


async def child(run, step):
    await run.child("a", "shipment/1", returns=str)


async def decorator_with_a_loop(run, step):
    async def fetch() -> None: ...

    @functools.wraps(fetch)
    def blocking():
        return asyncio.get_event_loop().run_forever()

    await run.step("a", blocking)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize(
    "program",
    [
        task_group,
        gathered_helpers,
        gathered_with_a_timer,
        race,
        shielded,
        timeout,
        timeout_around_a_gather,
        wait_for,
        timeout_of_anyio,
        task_left_behind,
        call_in_a_step,
        option_of_a_step,
        counted_losses,
        child,
        decorator_with_a_loop,
    ],
)
async def test_it_fails_with_the_advice_and_no_handler_acts(shop, program):
    async def order(run):
        try:
            await program(run, functools.partial(shop.step, run))
        except BaseException:
            await shop.step(run, "refund")

    failed = await shop.settle(order)
    assert failed.reason.startswith("NeedsFlow: workflow 'order/1'")
    assert "install durable-flow" in failed.reason
    assert "import from `durable_flow.runtime`" in failed.reason
    recorded = [key for key in await shop.records() if not key.startswith("life:backoff:tried:")]
    assert (shop.done, recorded) == ([], ["input"])


async def test_twin_a_timeout_may_end_before_the_next_call(shop):
    async def order(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.sleep(60)
        with anyio.move_on_after(0):
            await asyncio.sleep(60)
        async with asyncio.timeout(None):
            return await shop.step(run, "a")

    assert await shop.settle(order) == Finished("a")


async def test_twin_a_step_may_have_timeouts_and_tasks(shop):
    async def fetch() -> str:
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            task = group.create_task(shop.do("fetch"))
        return task.result()

    async def order(run):
        return await run.step("fetch", fetch)

    assert await shop.settle(order) == Finished("fetch")


async def test_an_unknown_record_puts_the_workflow_off_without_failing_it(shop):
    async def order(run):
        await shop.step(run, "a")

    await shop.store.checkpointer.supply(shop.id, "life:of-a-later-release", None)
    for _ in range(2):
        assert await shop.settle(order, after=DAY, retry=Retry(attempts=1)) is None
    assert "'life:of-a-later-release', which needs the full engine" in (await shop.listed()).reason
    assert shop.done == []


async def test_limits_that_only_flow_counts_are_refused(shop):
    set_limits(shop.store, SizeLimits(messages=5))
    with pytest.raises(Misconfigured, match="install durable-flow"):
        Worker(shop.store)
