"""Rule 2 when the code changes: races keep their winners, and timeouts their deadlines."""

import asyncio
from contextlib import suppress

import pytest
from services import HOUR, ID, has_failed

from durable_core import Finished, Retry, StepFailed

SECONDS = HOUR.total_seconds()


async def winner_of(**branches):
    tasks = {name: asyncio.ensure_future(branch) for name, branch in branches.items()}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return [name for name, task in tasks.items() if task in done]


@pytest.mark.parametrize("place", [None, "before a", "after a", "before b", "after b"])
@pytest.mark.parametrize("order", ["ab", "ba"])
async def test_the_earlier_of_two_early_answers_wins_beside_any_added_step(w, order, place):
    added = None

    async def wait(run, key):
        if added == f"before {key}":
            await w.step(run, "notify", retry=Retry(HOUR / 2, HOUR / 2, attempts=3))
        await run.awaiting(key, bool)
        if added == f"after {key}":
            await w.step(run, "notify", retry=Retry(HOUR / 2, HOUR / 2, attempts=3))

    async def main(run):
        await run.awaiting("go", bool)
        won = await winner_of(a=wait(run, "a"), b=wait(run, "b"))
        await w.step(run, f"{won[0]} wins")
        await run.sleep("end", HOUR)
        return won

    await w.start(main, notify=2)
    for key in (*order, "go"):
        await w.store.arrive(ID, key, True)
    await w.work()
    added = place
    assert await w.work(4) == Finished([order[0]])
    assert [action for action in w.done if action != "notify"] == [f"{order[0]} wins"]


@pytest.mark.parametrize("removed", ["step", "wait"])
async def test_a_timeout_keeps_its_deadline_if_its_first_call_is_removed(w, removed):
    is_old = True

    async def main(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(3 * SECONDS):
                if is_old:
                    await (w.step(run, "ask") if removed == "step" else run.sleep("ask", HOUR))
                return await run.awaiting("approved", bool)
        return "late"

    await w.start(main)
    await w.work(2)
    is_old = False
    await w.wake()
    assert await w.work() is None
    assert await w.work(1) == Finished("late")


@pytest.mark.parametrize(("inner", "hours", "ended"), [(5, 1, "outer"), (0.5, 1, "inner")])
async def test_an_added_inner_timeout_has_a_deadline_of_its_own(w, inner, hours, ended):
    is_old = True

    async def main(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(3.5 * SECONDS):
                with suppress(TimeoutError):
                    async with asyncio.timeout(None if is_old else inner * SECONDS):
                        await run.awaiting("approved", bool)
                return "inner"
        return "outer"

    await w.start(main)
    await w.work(2 if ended == "inner" else 3)
    is_old = False
    await w.wake()
    assert await w.work() is None
    assert await w.work(hours) == Finished(ended)


async def test_a_removed_timeout_leaves_a_later_one_alone(w):
    is_old = True

    async def main(run):
        if is_old:
            with suppress(TimeoutError):
                await asyncio.wait_for(run.awaiting("hint", bool), SECONDS)
        await w.step(run, "ask")
        return await asyncio.wait_for(run.awaiting("approved", bool), SECONDS)

    await w.start(main)
    await w.work(1)
    is_old = False
    await w.wake()
    assert await w.work() is None
    await w.signal("approved")
    assert await w.work() == Finished(True)


@pytest.mark.parametrize("retry", [None, Retry(attempts=1)])
async def test_an_added_step_that_fails_advises_a_patch_which_lets_the_workflow_go_on(w, retry):
    version = "old"

    async def main(run):
        if version == "added" or (version == "patched" and await run.patched("notify")):
            with suppress(ConnectionError, StepFailed):
                await w.step(run, "notify", retry=retry)
        await w.step(run, "charge")
        await run.awaiting("packed", bool)
        await w.step(run, "ship")

    await w.start(main, notify=100)
    version = "added"
    await w.signal("packed")
    assert has_failed(await w.work(3), "run.patched")
    version = "patched"
    await w.retry()
    assert (await w.work(), w.done) == (Finished(None), ["charge", "ship"])


async def test_a_loop_of_timers_counts_the_same_in_a_replay(w):
    async def main(run):
        export = asyncio.create_task(run.step("export", asyncio.sleep, 0.01, returns=object))
        ticks = 0
        while not export.done():
            await asyncio.sleep(0)
            await asyncio.sleep(1e-9)
            ticks += 1
        counted = await run.step("count", int, ticks, returns=int)
        await run.sleep("end", HOUR)
        return counted == ticks

    await w.start(main)
    assert await w.work(1) == Finished(True)
