"""A limit does not stand idle while somebody waits, and a pass that runs nothing takes no slot."""

import asyncio
from datetime import timedelta
from functools import partial

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.contract import Slot
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, cancel, result, signal, start
from durable_flow.runtime.execution import resume

SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
MONTH = timedelta(days=30)
GPU = Limit("gpu", at_once=1)
RATE = Limit("api", per_minute=1)
SLOTS = [Slot("gpu, at once", "render", 1)]


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


async def render(*_) -> None:
    pass


async def waiters(store):
    return [workflow for one in await store.limits() for workflow, _ in one.waiters]


async def occupy(store):
    """Takes the slot of `GPU`, and returns its holder."""
    holder = await store.checkpointer.claim("other", MONTH, MONTH)
    assert await store.acquire(holder, SLOTS, MINUTE) is None
    return holder


async def try_until_told(run: Run, limit: Limit) -> None:
    """Waits for a slot until a signal arrives."""
    rendering = asyncio.create_task(run.step("try", render, limit=limit))
    try:
        await run.awaiting("give up", bool)
    finally:
        rendering.cancel()
    await asyncio.wait([rendering])


@pytest.mark.parametrize("fate", ["gives up", "cancelled", "deleted", "past its deadline"])
async def test_a_rate_limit_serves_the_last_waiter_in_the_next_minute(store, clock, fate):
    """RUN-STEP-WITHDRAW: nobody frees a slot here, so only the first waiter has a timer."""

    async def call(run: Run) -> None:
        await run.step("call", render, limit=RATE)

    async def impatient(run: Run) -> None:
        try:
            await try_until_told(run, RATE)
        finally:
            await run.sleep("by hand", MONTH)

    ahead = [f"impatient/{number}" for number in range(30)]
    for name in "call/first", *ahead, "call/last":
        has_deadline = fate == "past its deadline" and name in ahead
        await start(store, name, deadline=10 * SECOND if has_deadline else None)
        await Worker(store).settle([call, impatient])
    assert await waiters(store) == [*ahead, "call/last"]
    for name in ahead:
        if fate == "gives up":
            await signal(store, name, "give up", True)
        elif fate == "cancelled":
            await cancel(store, name)
        elif fate == "deleted":
            await store.delete(name)
    for _ in range(2):
        clock.advance(30 * SECOND)
        await Worker(store).settle([call, impatient])
    assert await result(store, "call/last") == Finished(None)


@pytest.mark.parametrize("is_plain", [False, True], ids=["async", "def"])
@pytest.mark.parametrize("deploy", ["removes the step", "ends early", "has a bug"])
@pytest.mark.parametrize("is_cancelled", [False, True], ids=["woken", "cancelled"])
async def test_waiters_that_never_get_to_their_step_again_leave(
    store, deploy, is_cancelled, is_plain
):
    """RUN-STEP-WITHDRAW-UNREACHED: the clock stands still, so no timer helps the last one."""

    async def job(run: Run) -> None:
        await run.step("render", render, limit=GPU)

    async def changed(run: Run) -> None:
        if deploy == "has a bug":
            raise KeyError("scene")
        if deploy == "removes the step":
            await run.sleep("by hand", MONTH)

    @workflow
    def plain(run: BlockingRun) -> None:
        run.call(changed)

    holder = await occupy(store)
    ahead = [f"changed/{number}" for number in range(5)]
    for name in *ahead, "job/last":
        await start(store, name)
        await Worker(store).settle({"changed": job, "job": job})
    await store.vacate(holder, SLOTS, 10 * SECOND)
    for name in ahead if is_cancelled else ():
        await cancel(store, name)
    await Worker(store).settle({"changed": plain if is_plain else changed, "job": job})
    assert await result(store, "job/last") == Finished(None)


async def test_a_waiter_has_one_note_however_often_it_asks(store, clock):
    """RUN-STEP-WITHDRAW-UNREACHED: and keeps its position."""

    async def job(run: Run) -> None:
        await run.step("render", render, limit=GPU)

    await occupy(store)
    for name in "job/1", "job/2":
        await start(store, name)
        await Worker(store).settle([job])
    for _ in range(3):
        await store.scheduler.make_due("job/1")
        await Worker(store).settle([job])
    assert await waiters(store) == ["job/1", "job/2"]
    assert list(await store.checkpointer.load("job/1")) == ["input", "life:lists:1"]


async def test_a_workflow_that_goes_on_with_a_long_step_leaves_the_list(store):
    """RUN-STEP-WITHDRAW: and not only at the end of its pass."""

    async def on_the_cpu() -> None:
        while await waiters(store):  # noqa: ASYNC110
            await asyncio.sleep(0.001)

    async def job(run: Run) -> None:
        await try_until_told(run, GPU)
        await run.step("cpu", on_the_cpu)

    await occupy(store)
    await start(store, "job/1")
    await Worker(store).settle(job)
    assert await waiters(store) == ["job/1"]
    await signal(store, "job/1", "give up", True)
    async with asyncio.timeout(30):
        await Worker(store).settle(job)
    assert await result(store, "job/1") == Finished(None)


@pytest.mark.parametrize("later", [GPU, Limit("gpu", at_once=1, per_minute=100)])
async def test_a_replay_of_the_step_that_gave_up_costs_a_later_one_no_position(store, later):
    """RUN-STEP-WITHDRAW, RUN-STEP-FIFO: also where only the names of their limits are equal."""

    async def job(run: Run) -> None:
        await try_until_told(run, GPU)
        await run.step("again", render, limit=later)

    await occupy(store)
    for name in "job/1", "job/2":
        await start(store, name)
        await Worker(store).settle(job)
        await signal(store, name, "give up", True)
        await Worker(store).settle(job)
    await store.scheduler.make_due("job/1")
    await Worker(store).settle(job)
    assert await waiters(store) == ["job/1", "job/2"]


async def test_a_replay_of_the_step_that_gave_up_takes_no_slot(store, clock):
    """RUN-STEP-WITHDRAW: or it would use up the rate that a later step waits for, every minute."""

    async def job(run: Run) -> None:
        await run.step("first", render, limit=RATE)
        await try_until_told(run, RATE)
        await run.step("again", render, limit=RATE)

    await start(store, "job/1")
    await Worker(store).settle(job)
    await signal(store, "job/1", "give up", True)
    await Worker(store).settle(job)
    clock.advance(MINUTE)
    await Worker(store).settle(job)
    assert await result(store, "job/1") == Finished(None)


async def test_steps_do_not_wait_for_several_before_them_that_were_cancelled(store):
    """RUN-STEP-FIFO: the pass keeps running, so the step that is left has to ask by itself."""
    holder = await occupy(store)
    has_rendered = asyncio.Event()

    async def until_in_line() -> None:
        while not await waiters(store):  # noqa: ASYNC110
            await asyncio.sleep(0.001)

    async def free_and_wait() -> None:
        await store.vacate(holder, SLOTS, MINUTE)
        await has_rendered.wait()

    async def job(run: Run) -> None:
        steps = []
        for name in "abc":
            steps.append(asyncio.create_task(run.step(name, render, limit=GPU)))
            await run.step(f"after {name}", until_in_line)
        for step in steps[:2]:
            step.cancel()
        steps[2].add_done_callback(lambda _: has_rendered.set())
        await run.step("long", free_and_wait)

    await start(store, "job/1")
    async with asyncio.timeout(30):
        await Worker(store).settle(job)
    assert await result(store, "job/1") == Finished(None)


async def test_resume_leaves_the_list_too(store):
    """RUN-STEP-WITHDRAW: if it is given the whole store."""

    async def advance() -> list[str]:
        holder = await store.checkpointer.claim("job/1", MINUTE, MINUTE)
        await resume(store.checkpointer, holder, partial(try_until_told, limit=GPU), durable=store)
        await store.checkpointer.release(holder)
        return await waiters(store)

    await occupy(store)
    await start(store, "job/1")
    assert await advance() == ["job/1"]
    await signal(store, "job/1", "give up", True)
    assert await advance() == []


async def test_without_withdrawals_each_waiter_that_gave_up_costs_seconds(clock):
    """RUN-STEP-WITHDRAW: it is woken in vain, and then moves the list on."""

    class ThirdParty(MemoryDurable):
        withdraw = None

    async def impatient(run: Run) -> None:
        await try_until_told(run, GPU)
        await run.sleep("by hand", MONTH)

    async def job(run: Run) -> None:
        await run.step("render", render, limit=GPU)

    store = ThirdParty(clock=clock)
    holder = await occupy(store)
    ahead = [f"impatient/{number}" for number in range(10)]
    for name in *ahead, "job/last":
        await start(store, name)
        await Worker(store).settle([impatient, job])
    for name in ahead:
        await signal(store, name, "give up", True)
    await Worker(store).settle([impatient, job])
    await store.vacate(holder, SLOTS, 10 * SECOND)
    for _ in range(len(ahead) + 1):
        await Worker(store).settle([impatient, job])
        clock.advance(11 * SECOND)
    assert await result(store, "job/last") == Finished(None)


async def in_finally(run: Run) -> None:
    try:
        await run.awaiting("approved", bool)
    finally:
        await run.each("release", render, ["web", "db"], limit=RATE)


async def behind_a_semaphore(run: Run) -> None:
    one_at_a_time = asyncio.Semaphore()

    async def branch(name: str) -> None:
        async with one_at_a_time:
            await run.step(name, render, limit=Limit("api", at_once=1, per_minute=1))

    await run.step("first", render, limit=RATE)
    await asyncio.gather(branch("a"), branch("b"), return_exceptions=True)


@workflow
def in_a_plain_finally(run: BlockingRun) -> None:
    try:
        run.awaiting("approved", bool)
    finally:
        run.step("release", render, limit=RATE)


@pytest.mark.parametrize(
    ("body", "requests"), [(in_finally, 0), (in_a_plain_finally, 0), (behind_a_semaphore, 2)]
)
async def test_a_suspended_pass_asks_for_no_slot(store, monkeypatch, body, requests):
    """RUN-STEP-WITHDRAW: so it uses up no rate, and frees no slot that would wake it."""
    asked, acquire = [], store.acquire
    monkeypatch.setattr(store, "acquire", lambda *given: asked.append(1) or acquire(*given))
    await start(store, "job/1")
    async with asyncio.timeout(30):
        await Worker(store).settle({"job": body})
    assert len(asked) == requests
