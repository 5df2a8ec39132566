"""What follows the `yield` of a context manager may commit. Only its own blocks are cleanups."""

from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, Orders

from durable_core import Cancelled
from durable_flow.runtime import Run, history


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def directly(manager, work):
    async with manager:
        await work()


async def in_a_stack(manager, work):
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(manager)
        await work()


async def in_a_closed_stack(manager, work):
    stack = AsyncExitStack()
    await stack.enter_async_context(manager)
    await work()
    await stack.aclose()


async def in_two_stacks(manager, work):
    async with AsyncExitStack() as outer:
        inner = await outer.enter_async_context(AsyncExitStack())
        await inner.enter_async_context(manager)
        await work()


async def in_another_generator(manager, work):
    @asynccontextmanager
    async def outer():
        async with manager:
            yield

    async with outer():
        await work()


async def as_a_decorator(manager, work):
    @manager
    async def decorated():  # since Python 3.15 the result of a plain function is not awaited
        await work()

    await decorated()


WAYS = pytest.mark.parametrize(
    "way",
    [directly, in_a_stack, in_a_closed_stack, in_two_stacks, in_another_generator, as_a_decorator],
)


async def cancel_inside(shop, way, generator):
    async def order(run: Run):
        try:
            await way(asynccontextmanager(generator)(run), lambda: run.step("a", shop.interrupted))
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.sleep("grace", HOUR)  # so there is a replay
            await shop.step(run, "void")
            raise

    assert (await shop.run(order)).cancelled


@in_turn(WAYS, POLICIES)
async def test_a_cancelled_payment_is_not_captured_at_the_end_of_a_with(shop, way, caplog):
    """RUN-CANCEL-YIELD: and that is reported once."""

    async def payment(run):
        yield
        await shop.step(run, "capture")

    await cancel_inside(shop, way, payment)
    assert shop.done == ["void"]
    [logged] = caplog.messages
    assert "at 'capture', after the `yield` in" in logged
    assert "put it into `finally`" in logged
    [warning] = history.cancellation_warnings(await shop.records())
    assert "'capture', after the yield in" in warning


@in_turn(WAYS, POLICIES)
async def test_the_finally_of_the_generator_is_protected(shop, way, caplog):
    """RUN-CANCEL-YIELD"""

    async def lease(run):
        try:
            yield
        finally:
            await shop.step(run, "give back")

    await cancel_inside(shop, way, lease)
    assert (shop.done, caplog.messages) == (["give back", "void"], [])


@in_turn(WAYS, POLICIES)
async def test_a_whole_with_in_a_cleanup_is_protected(shop, way):
    """RUN-CANCEL-YIELD"""

    async def refund(run):
        yield
        await shop.step(run, "commit")

    async def in_finally(manager, work):
        try:
            pass
        finally:
            await way(manager, work)

    await cancel_inside(shop, in_finally, refund)
    assert shop.done == ["commit", "void"]


async def test_a_callback_of_the_same_stack_is_protected(shop):
    """RUN-CANCEL-YIELD"""

    async def order(run: Run):
        @asynccontextmanager
        async def payment():
            yield
            await shop.step(run, "capture")

        async with AsyncExitStack() as stack:
            await stack.enter_async_context(payment())
            stack.push_async_callback(shop.step, run, "unlock")
            await run.step("a", shop.interrupted)

    assert (await shop.run(order)).cancelled
    assert shop.done == ["unlock"]
