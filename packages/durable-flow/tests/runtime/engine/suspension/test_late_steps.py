"""A step or a child that would begin after the return holds the workflow."""

import asyncio

import pytest
from combining import in_turn
from timed_world import CACHES, W, World, in_virtual_time, line_marked, seconds, take, until

from durable_core import Cancelled, Failed, Finished
from durable_flow.runtime import Again, cancel, status


def warnings_in(caplog):
    return [message for message in caplog.messages if "Before the return" in message]


async def is_held_at(store, step):
    listed = await status(store, W)
    is_held = (listed.reason or "").startswith(f"LateStep: workflow {W!r} is held at {step!r}")
    return is_held and listed.state != "failed"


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


async def leaves_a_child(run):
    child = run.child("ship", "parcel/1", returns=int, cancellable=False)
    return asyncio.create_task(child), "ship"  # leaves_a_child


async def leaves_a_transaction(run):
    paying = run.transact("pay", dict.clear, object)
    return asyncio.create_task(paying), "pay"  # leaves_a_transaction


LEFT = [orders_twice, leaves_a_mail, leaves_a_list, leaves_a_child, leaves_a_transaction]


@pytest.mark.parametrize("value", [None, Again(1)])
@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("work", LEFT))
@in_virtual_time
async def test_nothing_begins_after_the_return(monkeypatch, work, value, cache):
    """RUN-STEP-LATE: on no retry either."""
    world = World(monkeypatch, latency=0.01)
    names = []

    async def body(run):
        _task, name = await work(run)
        names.append(name)
        return value

    async with world.working(body, cache=cache) as store:
        await until(100)
        assert await is_held_at(store, names[0])
        assert line_marked(__file__, work.__name__) in (await status(store, W)).reason
    assert names[0] not in await store.checkpointer.load(W)
    assert not await store.checkpointer.load("parcel/1")


@pytest.mark.parametrize("is_awaited", [True, False])
@pytest.mark.parametrize("work", [orders_twice, leaves_a_mail, leaves_a_list])
@in_virtual_time
async def test_a_held_workflow_finishes_once_it_awaits_or_cancels_the_task(
    monkeypatch, work, is_awaited
):
    """RUN-STEP-LATE"""
    world = World(monkeypatch, latency=0.01)

    async def mended(run):
        task, name = await work(run)
        if is_awaited:
            await task
        task.cancel()
        return name

    async def body(run):
        await work(run)

    async with world.working(body):
        await until(30)
    async with world.working(mended) as store:
        name = (await world.result()).value
    assert (name in await store.checkpointer.load(W)) == is_awaited


@in_virtual_time
async def test_a_loser_is_held_beside_the_cleanup_of_another_branch(monkeypatch):
    """RUN-STEP-LATE"""
    world = World(monkeypatch)

    async def tidy(run):
        try:
            await run.awaiting("never", bool)
        finally:
            await run.step("tidy", take, 20)

    async def body(run):
        tidying = asyncio.create_task(tidy(run))
        await orders_twice(run)
        tidying.cancel()

    async with world.working(body) as store:
        await until(60)
        assert await is_held_at(store, "order slow")
    assert "tidy" in await store.checkpointer.load(W)


@in_virtual_time
async def test_a_workflow_that_is_stored_past_a_late_step_finishes(monkeypatch):
    """RUN-STEP-LATE: the first function stores what a release without the rule did."""
    world = World(monkeypatch)

    async def earlier(run):
        slow, _ = await orders_twice(run)
        await slow

    async def body(run):
        await orders_twice(run)

    async with world.working(earlier):
        await until(11.5)
    async with world.working(body) as store:
        assert await world.result() == Finished(None)
    assert "thank slow" in await store.checkpointer.load(W)


@pytest.mark.parametrize("failures", [(), (LookupError,)])
@in_virtual_time
async def test_a_step_that_fails_after_the_return_is_logged(monkeypatch, caplog, failures):
    """RUN-STEP-LATE-FAILURE"""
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


async def only_finishes_a_list(run):
    return asyncio.create_task(run.each("mail", take, [5, 5]))


async def only_reports(run):
    async def report():
        await run.step("mail", take, 5)
        await run.tag("mailed", {"mail": "sent"})

    return asyncio.create_task(report())


async def only_waits(run):
    return asyncio.create_task(run.sleep("remind", seconds(60)))


async def is_cancelled(run):
    return asyncio.create_task(buy(run, "slow", 10))


async def cleans_up(run):
    return asyncio.create_task(with_cleanup(run))


async def cleans_up_in_a_shield(run):
    return asyncio.create_task(with_cleanup(run, asyncio.shield))


UNCANCELLED = [only_finishes, only_finishes_a_list, only_reports, only_waits]


@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize(
        "branch", [*UNCANCELLED, is_cancelled, cleans_up, cleans_up_in_a_shield]
    ),
)
@in_virtual_time
async def test_twin_a_branch_that_begins_no_new_work_lets_the_workflow_finish(
    monkeypatch, caplog, branch, cache
):
    """RUN-STEP-LATE: the worker shuts down after the return, so that is replayed."""
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        task = await branch(run)
        await run.step("pack", take, 1)
        if branch not in UNCANCELLED:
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
