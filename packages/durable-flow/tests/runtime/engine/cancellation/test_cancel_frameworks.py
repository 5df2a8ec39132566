"""A framework's blocks and shields protect nothing. The application's do, inside and outside."""

import asyncio
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial
from types import FunctionType, ModuleType

import anyio
import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders
from timed_orders import TimedOrders
from timed_world import in_virtual_time

from durable_core import Cancelled
from durable_flow.runtime import Run, cancel
from durable_flow.runtime.run import register_framework

FRAMEWORK = ModuleType("a_framework")
register_framework(FRAMEWORK)


def of_module(name, function):
    """Returns the function as if that module had defined it."""
    return FunctionType(function.__code__, {**vars(sys.modules[__name__]), "__name__": name})


of_framework = partial(of_module, "a_framework.runner")


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def in_finally(work):
    try:
        pass
    finally:
        await work()


async def in_except(work):
    try:
        raise KeyError
    except KeyError:
        await work()


async def while_unwinding(work):
    try:
        try:
            raise KeyError
        finally:
            await work()
    except KeyError:
        pass


async def in_exit(work):
    class Manager:
        async def __aenter__(self): ...

        async def __aexit__(self, *_):
            await work()

    async with Manager():
        pass


async def in_exit_stack(work):
    async with AsyncExitStack() as stack:
        stack.push_async_callback(work)


async def in_generator(work):
    @asynccontextmanager
    async def manager():
        try:
            yield
        finally:
            await work()

    async with manager():
        pass


async def in_task_of_finally(work):
    try:
        pass
    finally:
        await asyncio.gather(work())


async def in_shield(work):
    await asyncio.shield(work())


async def in_shielded_scope(work):
    async def shielded():
        with anyio.CancelScope(shield=True):
            await work()

    await asyncio.create_task(shielded())


BLOCKS = [in_finally, in_except, while_unwinding, in_exit, in_exit_stack, in_generator]
BLOCKS += [in_task_of_finally]
SHIELDS = [in_shield, in_shielded_scope]


async def cancel_before(shop, *layers, is_beside_a_wait):
    """Cancels a workflow that then calls "pay" through some functions. Returns what it has done."""

    async def think() -> None:
        await cancel(shop.store, ORDER)
        shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def order(run: Run):
        work = partial(run.step, "pay", shop.do, "pay")
        for layer in reversed(layers):
            work = partial(layer, work)
        try:
            await run.step("think", think)
            if is_beside_a_wait:
                await asyncio.gather(run.awaiting("approved", bool), work())
            else:
                await work()
                await run.awaiting("approved", bool)
        except Cancelled:
            await run.sleep("grace", HOUR)  # the other branch goes on meanwhile
            await shop.step(run, "refund")
            raise

    assert (await shop.run(order)).cancelled
    return shop.done


@pytest.mark.parametrize("is_beside_a_wait", [False, True])
@in_turn(pytest.mark.parametrize("inner", [*BLOCKS, *SHIELDS]), POLICIES)
async def test_a_framework_protects_nothing(shop, inner, is_beside_a_wait, caplog):
    """RUN-CANCEL-FRAMEWORK"""
    done = await cancel_before(shop, of_framework(inner), is_beside_a_wait=is_beside_a_wait)
    assert done == ["refund"]
    assert not caplog.messages


@in_turn(
    pytest.mark.parametrize(
        ("own", "inner"),
        # a scope of anyio does not reach into a task of asyncio
        [*((own, in_shield) for own in [*BLOCKS, in_shield]), (in_shielded_scope, in_exit)],
    ),
    POLICIES,
)
async def test_the_application_protects_a_framework(shop, own, inner):
    """RUN-CANCEL-FRAMEWORK"""
    done = await cancel_before(shop, own, of_framework(inner), is_beside_a_wait=True)
    assert done == ["pay", "refund"]


@in_turn(pytest.mark.parametrize("own", [*BLOCKS, *SHIELDS]), POLICIES)
async def test_the_application_protects_in_a_callback(shop, own):
    """RUN-CANCEL-FRAMEWORK"""
    done = await cancel_before(shop, of_framework(in_shield), own, is_beside_a_wait=True)
    assert done == ["pay", "refund"]


@pytest.mark.parametrize("is_own", [False, True])
@in_virtual_time
async def test_a_shield_of_a_framework_does_not_run_beside_a_step(is_own):
    """RUN-CANCEL-FRAMEWORK: in a pass that has not seen who created the task."""
    shop = TimedOrders()

    async def order(run: Run):
        async def tool():
            await shop.step(run, "look", 4)
            await shop.step(run, "pay")

        shield = in_shield if is_own else of_framework(in_shield)
        await asyncio.gather(shop.step(run, "think", 8), shield(tool))
        await run.awaiting("approved", bool)

    assert (await shop.run(order)).cancelled
    assert shop.done == (["look", "pay", "think"] if is_own else ["look", "think"])


async def test_the_end_of_a_with_is_no_cleanup_if_its_exit_is_a_frameworks(shop):
    """RUN-CANCEL-FRAMEWORK"""

    def streaming(work):
        class Stream:
            async def __aenter__(self): ...

            async def __aexit__(self, *_):
                await work()

        return Stream()

    async def stream(work):
        async with of_framework(streaming)(work):
            pass

    assert await cancel_before(shop, stream, is_beside_a_wait=False) == ["refund"]


async def test_a_package_with_a_longer_name_is_no_framework(shop):
    """RUN-CANCEL-FRAMEWORK"""
    own = of_module("a_framework_of_mine", in_finally)
    assert await cancel_before(shop, own, is_beside_a_wait=False) == ["pay", "refund"]


def test_the_name_of_a_package_is_refused():
    with pytest.raises(TypeError, match="imported modules, and not 'agents'"):
        register_framework("agents")
