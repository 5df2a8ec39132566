"""A replay whose branches wait at a lock or semaphore that other workflows hold."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Completed, Sleeping
from probe import Effect, Held

HOUR = timedelta(hours=1)


@pytest.fixture(autouse=True)
def short_wait_for_a_slot(tune):
    tune(wait_for_semaphore=0.01)


def quoting(slots, names=("slow", "quick", "last")):
    """Returns a body in which `slow` takes a slot first, and returns last."""
    slow = Held("slow")

    async def body(run):
        returned = []

        async def quote(name):
            async with slots:
                await run.step(name, slow if name == "slow" else Effect(name), returns=str)
            returned.append(name)
            if name == "last":
                slow.go.set()

        await asyncio.gather(*map(quote, names))
        await run.step(f"buy {returned[0]}", Effect("bought"), returns=str)
        await run.sleep("end", HOUR)
        return returned

    return body


async def test_a_replay_waits_for_the_slot_that_it_needs(probe):
    """RUN-SUSPEND-SHARED, RUN-ORDER: with one slot the slow step would return first."""
    slots = asyncio.Semaphore(2)
    await probe.advance(quoting(slots))
    probe.clock.advance(HOUR)

    async def other_workflow():
        async with slots:
            await asyncio.sleep(0.1)

    other = asyncio.create_task(other_workflow())
    assert await probe.advance(quoting(slots)) == Completed(["quick", "last", "slow"])
    await other


@pytest.mark.slow
async def test_a_replay_that_gets_no_slot_suspends_and_keeps_the_order(probe, caplog):
    """RUN-SUSPEND-SHARED, RUN-ORDER: it gives its own slot back, and writes nothing."""
    slots = asyncio.Semaphore(2)
    await probe.advance(quoting(slots))
    probe.clock.advance(HOUR)
    before = list(await probe.inner.load("w"))

    async def other_workflow():
        async with slots:
            await asyncio.Event().wait()

    other = asyncio.create_task(other_workflow())
    assert isinstance(await probe.advance(quoting(slots), alive=timedelta(seconds=0.05)), Sleeping)
    assert "other workflows share" in caplog.text
    assert list(await probe.inner.load("w")) == before
    assert not slots.locked()
    other.cancel()
    await asyncio.wait([other])
    assert await probe.advance(quoting(slots)) == Completed(["quick", "last", "slow"])


async def test_a_step_is_not_skipped_if_no_task_shows_who_holds_its_lock(probe, caplog):
    """RUN-SUSPEND-SHARED, RUN-ORDER: a walk finds only the holders that use `async with`."""
    lock = asyncio.Lock()

    async def body(run):
        async def fetch():
            async with lock:
                await run.step("fetch", Effect("fetched"), returns=str)

        fetching = asyncio.create_task(fetch())
        await run.awaiting("paid", bool)
        return "fetched" if fetching.done() else "skipped"

    await probe.advance(body)
    await probe.supply_now("paid", True)
    before = list(await probe.inner.load("w"))
    await lock.acquire()
    assert isinstance(await probe.advance(body, alive=timedelta(seconds=0.05)), Sleeping)
    assert "may diverge" not in caplog.text
    assert list(await probe.inner.load("w")) == before
    lock.release()
    assert await probe.advance(body) == Completed("fetched")


@pytest.mark.slow
async def test_a_removed_step_is_skipped_when_the_pass_holds_all_slots(probe):
    """RUN-ORDER-CHANGED: nobody else could give a slot back."""
    await probe.advance(quoting(asyncio.Semaphore(2)))
    probe.clock.advance(HOUR)
    slots = asyncio.Semaphore(1)
    outcome = await probe.advance(quoting(slots, ("last", "slow")), force=True)
    assert outcome == Completed(["last", "slow"])


async def test_a_queue_stays_private_when_a_suspension_has_ended_its_consumers(probe, caplog):
    """RUN-SUSPEND-SHARED: only their tracebacks refer to it, so the body is not waited for and
    nothing is logged.
    """

    async def body(run):
        queue = asyncio.Queue()
        queue.put_nowait("approval")

        async def consume():
            await run.awaiting(await queue.get(), bool)
            queue.task_done()

        consumer = asyncio.create_task(consume())
        await queue.join()
        await consumer

    await probe.advance(body)
    assert "cut off" not in caplog.text


async def test_a_replay_that_goes_on_without_a_branch_says_so(probe, caplog):
    """RUN-SUSPEND-SHARED: an event may never be set again, so the step behind it is taken for a
    removed one.
    """
    ready = asyncio.Event()

    async def body(run):
        async def first():
            await ready.wait()
            await run.step("first", Effect("first"), returns=str)

        tasks = [asyncio.create_task(first()), asyncio.ensure_future(run.awaiting("second", bool))]
        await tasks[1]
        tasks[0].cancel()

    ready.set()
    await probe.advance(body)
    ready.clear()
    await probe.supply_now("second", True)
    await probe.advance(body, alive=timedelta(seconds=0.05))
    assert "may diverge" in caplog.text


def taking_turns(slots, traces, names=("a", "b"), effect=None):
    async def body(run):
        traces.append(trace := [])

        async def branch(name):
            for key in (f"{name} 1", f"{name} 2"):
                async with slots:
                    await run.step(key, effect or Effect(key), key, returns=str)
                trace.append(key)

        await asyncio.gather(*map(branch, names))
        await run.sleep("end", HOUR)

    return body


async def hold(slots):
    async with slots:
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("is_taken", [False, True])
async def test_branches_that_take_turns_at_a_lock_do_so_again(probe, is_taken):
    """RUN-ORDER-ALONE: no two steps overlap, and yet the first branch must not get ahead on
    replay.
    """
    lock, traces = asyncio.Lock(), []
    others = [asyncio.create_task(hold(lock))] if is_taken else []
    for _ in range(3):
        await probe.advance(taking_turns(lock, traces))
    await asyncio.gather(*others)
    assert traces == [["a 1", "b 1", "a 2", "b 2"]] * 3


async def test_a_branch_without_calls_runs_during_a_recorded_step_too(probe):
    """RUN-ORDER-ALONE: the step returns only when that branch has had its turn."""
    seen = []

    async def body(run):
        prepared = []

        async def prepare():
            prepared.append(True)

        task = asyncio.create_task(prepare())
        await run.step("a", Effect("a"), returns=str)
        seen.append(bool(prepared))
        await task
        await run.sleep("end", HOUR)

    for _ in range(3):
        await probe.advance(body)
    assert seen == [True] * 3


async def test_a_step_that_ran_alone_for_lack_of_slots_keeps_its_place(probe):
    """RUN-ORDER: on replay there are slots for all, and only the later steps have places in the
    order.
    """
    slots, traces = asyncio.Semaphore(1), []

    async def effect(key):
        if key == "b 1":
            slots.release()  # as another workflow would
            slots.release()
            await asyncio.sleep(0.01)
        return key

    for _ in range(3):
        await probe.advance(taking_turns(slots, traces, "abc", effect))
    assert traces[0][0] == "a 1"
    assert traces == [traces[0]] * 3
