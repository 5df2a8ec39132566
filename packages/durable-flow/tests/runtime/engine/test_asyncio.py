"""A workflow's own tasks, timers and callbacks of asyncio."""

import asyncio
from contextvars import copy_context

import pytest
from garbage import collecting_own_garbage
from wrapping import wrap_eagerly, wrap_in_blocks

from durable_core import Blocked, Completed
from probe import Effect, Held

ENDLESS = 10_000  # rounds of the event loop


async def test_the_task_factory_makes_the_body_and_its_branches(probe):
    """RUN-LOOP: also a factory that takes no context."""
    made = []

    def factory(loop, coroutine):
        made.append(task := asyncio.Task(coroutine, loop=loop))
        return task

    async def current():
        return asyncio.current_task()

    async def body(run):
        return [await current() in made, await asyncio.create_task(current()) in made]

    asyncio.get_running_loop().set_task_factory(factory)
    assert await probe.advance(body) == Completed([True, True])
    asyncio.get_running_loop().set_task_factory(None)


@pytest.mark.parametrize(
    ("factory", "is_eager"), [(None, False), (wrap_in_blocks, False), (wrap_eagerly, True)]
)
async def test_a_wait_starts_as_eagerly_as_the_tasks_of_the_factory(probe, factory, is_eager):
    """RUN-LOOP"""

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approved", bool))
        is_done_at_once = approval.done()
        await approval
        return is_done_at_once

    await probe.supply_now("approved", True)
    asyncio.get_running_loop().set_task_factory(factory)
    assert await probe.advance(body) == Completed(is_eager)
    asyncio.get_running_loop().set_task_factory(None)


async def test_a_timer_that_an_eager_body_sets_first_is_repeated(probe):
    """RUN-LOOP, RUN-ORDER-TIMER"""

    async def body(run, seconds, quote):
        try:
            async with asyncio.timeout(seconds):
                price = await run.step("quote", quote, returns=str)
        except TimeoutError:
            price = "late"
        await run.awaiting("go", bool)
        return price

    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    await probe.advance(lambda run: body(run, 0.001, Held("quote")))
    await probe.supply_now("go", True)
    assert await probe.advance(lambda run: body(run, 3600, Effect("quote"))) == Completed("late")
    asyncio.get_running_loop().set_task_factory(None)


async def test_a_timer_that_a_body_leaves_behind_still_fires(probe):
    """RUN-LOOP: a library may rely on it."""
    loop, fired = asyncio.get_running_loop(), asyncio.Event()

    async def body(run):
        loop.call_later(0.02, fired.set)

    await probe.advance(body)
    await fired.wait()


@pytest.mark.parametrize("way", ["task", "gather", "shield", "task group"])
async def test_a_suspension_in_what_the_body_has_not_awaited_yet_is_no_error(probe, way):
    """RUN-SUSPEND-SETTLE: the probe fails if the event loop has something to complain of."""

    def gathered(run):
        return asyncio.gather(run.awaiting("buyer", bool), run.awaiting("seller", bool))

    async def in_task(run):
        await gathered(run)

    async def in_group(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("buyer", bool))

    ways = {
        "task": lambda run: asyncio.create_task(in_task(run)),
        "gather": gathered,
        "shield": lambda run: asyncio.shield(gathered(run)),
        "task group": lambda run: asyncio.create_task(in_group(run)),
    }

    async def body(run):
        signing = ways[way](run)
        await run.awaiting("paid", bool)
        await signing

    with collecting_own_garbage():
        assert isinstance(await probe.advance(body), Blocked)
        await asyncio.sleep(0)


async def test_a_branch_that_spins_does_not_keep_a_step_from_returning(probe):
    """RUN-LOOP: although the pass is never quiet."""

    async def body(run):
        quote = asyncio.create_task(run.step("quote", Effect(1), returns=int))
        for _ in range(ENDLESS):
            if quote.done():
                return "returned"
            await asyncio.sleep(0)
        return "starved"

    assert await probe.advance(body) == Completed("returned")


async def test_an_eager_branch_that_waits_outside_the_run_is_waited_for(probe):
    """RUN-SUSPEND-OUTSIDE: the lane has seen no callback of that task."""
    loop, mail = asyncio.get_running_loop(), Effect(1)
    prepared = loop.create_future()

    async def notify(run):
        await prepared
        await run.step("mail", mail, returns=int)

    async def body(run):
        probe.leave(notify(run))
        await run.awaiting("paid", bool)

    loop.set_task_factory(asyncio.eager_task_factory)
    running = asyncio.create_task(probe.advance(body))
    for _ in range(100):  # the pass does all that it can without that branch
        await asyncio.sleep(0)
    prepared.set_result(None)
    await running
    assert mail.runs == 1


async def test_a_callback_that_spins_does_not_keep_the_pass_from_suspending(probe):
    """RUN-LOOP: otherwise the pass would keep a core busy for a lease duration."""
    rounds = 0

    def spin():
        nonlocal rounds
        rounds += 1
        if rounds < ENDLESS:
            asyncio.get_running_loop().call_soon(spin)

    async def body(run):
        spin()
        await run.awaiting("paid", bool)

    await probe.advance(body)
    until_suspended, rounds = rounds, ENDLESS
    assert until_suspended < ENDLESS


SHORT, NEVER = 0.001, 3600


async def test_a_timer_that_is_given_the_context_of_its_branch_is_repeated(probe):
    """RUN-ORDER-TIMER"""

    async def body(run, delay):
        late = asyncio.Event()
        asyncio.get_running_loop().call_later(delay, late.set, context=copy_context())
        quote = asyncio.create_task(run.step("quote", Held(1), returns=int))
        await late.wait()
        quote.cancel()
        await asyncio.wait([quote])
        return "late"

    for delay in SHORT, NEVER:
        assert await probe.advance(lambda run, delay=delay: body(run, delay)) == Completed("late")


async def test_the_handle_of_a_callback_has_its_context_and_shows_its_cancellation(probe):
    """RUN-LOOP"""

    async def body(_):
        context = copy_context()
        handle = asyncio.get_running_loop().call_soon(int, context=context)
        before = [handle.get_context() is context, handle.cancelled()]
        handle.cancel()
        return [*before, handle.cancelled()]

    assert await probe.advance(body) == Completed([True, False, True])


async def test_the_exception_of_a_callback_goes_to_the_handler_of_the_loop(probe):
    """RUN-LOOP: and the workflow continues."""
    loop, reports = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, report: reports.append(report))

    async def body(run):
        loop.call_soon(int, "five")
        return await run.step("quote", Effect(1), returns=int)

    assert await probe.advance(body) == Completed(1)
    (report,) = reports
    assert report["message"] == "Exception in callback <class 'int'>"
    assert isinstance(report["exception"], ValueError)


async def test_a_branch_may_end_while_it_is_created(probe):
    async def cached_price():
        return 5

    async def body(run):
        return await asyncio.create_task(cached_price())

    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    assert await probe.advance(body) == Completed(5)
