"""Steps go on after the workflow function has returned, and the worker says so."""

import asyncio

import pytest
from timed_world import CACHES, W, World, in_virtual_time, line_marked, seconds, take, until

from durable_conformance.testing import replay
from durable_core import Again, Cancelled, Failed, Finished, cancel


def warnings_in(caplog):
    return [message for message in caplog.messages if "Before the return" in message]


async def decline() -> None:
    await take(3)
    raise LookupError("out of stock")


async def buy(run, supplier, duration):
    await run.step(f"quote {supplier}", take, duration)
    await run.step(f"order {supplier}", take, 1)  # orders_twice
    await run.step(f"thank {supplier}", take, 1)


async def orders_twice(run):
    slow = asyncio.create_task(buy(run, "slow", 10))
    await buy(run, "fast", 1)
    return slow, "order slow"


async def leaves_a_mail(run):
    return asyncio.create_task(run.step("mail", take, 1)), "mail"  # leaves_a_mail


async def leaves_a_list(run):
    mails = asyncio.create_task(run.each("mail", take, [2, 2, 2], at_once=1))  # leaves_a_list
    await run.step("pack", take, 1)
    return mails, "mail 1"


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize("work", [orders_twice, leaves_a_mail, leaves_a_list])
@in_virtual_time
async def test_a_step_that_begins_after_the_return_is_logged(monkeypatch, caplog, work, cache):
    """RUN-STEP-LATE"""
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        _task, step = await work(run)
        return step

    async with world.working(body, cache=cache) as store:
        step = (await world.result()).value
    assert step in await store.checkpointer.load(W)
    assert await replay(store, W, body)
    (warning,) = warnings_in(caplog)
    assert warning.startswith(f"{W}: step {step!r} in ")
    assert f"{line_marked(__file__, work.__name__)} begins after" in warning


@pytest.mark.parametrize("failures", [(), (LookupError,)])
@in_virtual_time
async def test_a_step_that_fails_after_the_return_is_logged(monkeypatch, caplog, failures):
    """RUN-STEP-LATE"""
    world = World(monkeypatch)

    async def body(run):
        slow = asyncio.create_task(run.step("slow", decline, failures=failures))  # declines
        await run.step("fast", take, 1)
        return slow.done()

    async with world.working(body):
        await until(4)
        assert not failures or isinstance(await world.result(), Failed)
    (warning,) = warnings_in(caplog)
    assert f"{line_marked(__file__, 'declines')} failed after" in warning


async def with_cleanup(run, around=lambda call: call):
    try:
        await run.step("watch", take, 60)
    finally:
        await around(run.step("release", take, 1))
        await run.each("thank", take, [1, 1], at_once=1)


async def only_finishes(run):
    return asyncio.create_task(run.step("mail", take, 5))


async def only_waits(run):
    return asyncio.create_task(run.sleep("remind", seconds(60)))


async def is_cancelled(run):
    return asyncio.create_task(buy(run, "slow", 10))


async def cleans_up(run):
    return asyncio.create_task(with_cleanup(run))


async def cleans_up_in_a_shield(run):
    return asyncio.create_task(with_cleanup(run, asyncio.shield))


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize(
    "branch", [only_finishes, only_waits, is_cancelled, cleans_up, cleans_up_in_a_shield]
)
@in_virtual_time
async def test_a_branch_that_does_no_new_work_after_the_return_is_not_logged(
    monkeypatch, caplog, branch, cache
):
    """RUN-STEP-LATE: the worker shuts down after the return, so that is replayed."""
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        task = await branch(run)
        await run.step("pack", take, 1)
        if branch not in (only_finishes, only_waits):
            task.cancel()

    async with world.working(body, cache=cache):
        await until(1.5)
    async with world.working(body, cache=cache):
        assert await world.result() == Finished(None)
    assert not warnings_in(caplog)


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_a_suspension_and_a_cancellation_are_no_return(monkeypatch, caplog, cache):
    """RUN-STEP-LATE: `gather` hides the first, and raises the second before all have ended."""
    world = World(monkeypatch)

    async def book(run, name):
        await run.sleep(f"search {name}", seconds(2))
        await run.step(f"hold {name}", take, 1)
        try:
            await run.awaiting(f"confirm {name}", bool)
        except Cancelled:
            if name == "a":
                raise
        await run.step(f"release {name}", take, 3)
        await run.step(f"report {name}", take, 1)

    async def body(run):
        if await run.input(object) is None:
            await asyncio.gather(run.sleep("first", seconds(1)), return_exceptions=True)
            return Again(1)
        await asyncio.gather(book(run, "a"), book(run, "b"))

    async with world.working(body, cache=cache) as store:
        await until(10)
        await cancel(store, W, "no")
        assert await world.result() == Failed("no", cancelled=True)
    assert not warnings_in(caplog)
