"""asyncio's vocabulary gives one result on each Python, on each loop, and in each replay."""

import asyncio
import gc
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from services import CANCELLED, HOUR, ID, Services

from durable_core import Finished

SECONDS = HOUR.total_seconds()
PROGRAMS = []


def since(minor):
    return pytest.mark.skipif(sys.version_info < (3, minor), reason=f"needs Python 3.{minor}")


def returns(value, marks=()):
    def register(program):
        PROGRAMS.append(pytest.param(program, value, marks=marks, id=program.__name__))

    return register


def new_uvloop():
    return pytest.importorskip("uvloop", reason="Windows has no uvloop").new_event_loop()


def new_eager_loop():
    loop = asyncio.new_event_loop()
    loop.set_task_factory(asyncio.eager_task_factory)
    return loop


@pytest.fixture(
    params=[asyncio.new_event_loop, new_uvloop, pytest.param(new_eager_loop, marks=since(12))]
)
def runner(request):
    with asyncio.Runner(loop_factory=request.param, debug=True) as runner:
        runner.get_loop().slow_callback_duration = SECONDS
        yield runner


async def later(w, run, name, hours):
    await run.sleep(f"before {name}", hours * HOUR)
    return await w.step(run, name)


@returns(["b", "a"])
async def as_completed(w, run):
    tasks = [asyncio.create_task(later(w, run, *one)) for one in [("a", 2), ("b", 1)]]
    return [await one for one in asyncio.as_completed(tasks)]


@returns(["b", "a"], since(13))
async def as_completed_in_async_for(w, run):
    tasks = [asyncio.create_task(later(w, run, *one)) for one in [("a", 2), ("b", 1)]]
    return [one.result() async for one in asyncio.as_completed(tasks)]


@returns(["b", "late"])
async def as_completed_with_a_timeout(w, run):
    tasks = [asyncio.create_task(later(w, run, *one)) for one in [("a", 9), ("b", 1)]]
    found = []
    try:
        for one in asyncio.as_completed(tasks, timeout=2 * SECONDS):
            found.append(await one)
    except TimeoutError:
        found.append("late")
    return found


@returns(["a", "late", 0])
async def wait_for(w, run):
    first = await asyncio.wait_for(later(w, run, "a", 1), 2 * SECONDS)
    try:
        second = await asyncio.wait_for(later(w, run, "b", 9), SECONDS)
    except TimeoutError:
        second = "late"
    return [first, second, asyncio.current_task().cancelling()]


@returns(["late", "a"])
async def wait_for_around_a_shield(w, run):
    task = asyncio.create_task(later(w, run, "a", 2))
    try:
        return await asyncio.wait_for(asyncio.shield(task), SECONDS)
    except TimeoutError:
        return ["late", await task]


@returns("flaky")
async def a_left_shield_whose_step_is_retried(w, run):
    task = asyncio.create_task(later(w, run, "flaky", 2))
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(task), SECONDS)
    await run.sleep("meanwhile", 3 * HOUR)
    await w.step(run, "next")
    return await task


@returns("flaky")
async def a_shield_whose_step_is_retried(w, run):
    return await asyncio.shield(w.step(run, "flaky"))


@returns(["a", "flaky"])
async def a_group_whose_step_is_retried(w, run):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(w.step(run, name)) for name in ["a", "flaky"]]
    return [task.result() for task in tasks]


@returns(["a", "flaky"])
async def a_gather_whose_step_is_retried(w, run):
    return await asyncio.gather(w.step(run, "a"), w.step(run, "flaky"))


@returns("b")
async def a_race(w, run):
    tasks = [asyncio.create_task(later(w, run, *one)) for one in [("a", 2), ("b", 1)]]
    [winner], [loser] = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    loser.cancel()
    return winner.result()


@returns("a")
async def a_timeout_that_is_moved(w, run):
    async with asyncio.timeout(SECONDS) as limit:
        limit.reschedule(limit.when() + 2 * SECONDS)
        return await later(w, run, "a", 2)


@returns(["a", "b"])
async def a_queue_and_a_condition(w, run):
    queue, changed, found = asyncio.Queue(1), asyncio.Condition(), []

    async def consume():
        while True:
            found.append(await w.step(run, await queue.get()))
            async with changed:
                changed.notify_all()

    consumer = asyncio.create_task(consume())
    await queue.put("a")
    await queue.put("b")
    async with changed:
        await changed.wait_for(lambda: len(found) == 2)
    consumer.cancel()
    return found


async def lazily(w, run, create_task):
    path = []

    async def branch():
        path.append("task")
        await w.step(run, "a")

    task = create_task(branch())
    path.append("creator")
    await task
    return path


@returns(["creator", "task"], since(12))
async def an_eager_factory(w, run):
    loop = asyncio.get_running_loop()
    return await lazily(w, run, lambda coroutine: asyncio.eager_task_factory(loop, coroutine))


@returns(["creator", "task"], since(14))
async def an_eager_start(w, run):
    return await lazily(w, run, lambda coroutine: asyncio.create_task(coroutine, eager_start=True))


@returns([0, 1])
async def threads(w, run):
    return await asyncio.gather(*(asyncio.to_thread(int, number) for number in "01"))


@returns([0, 1, False])
async def a_thread_pool(w, run):
    step = asyncio.create_task(w.step(run, "a"))
    found = []

    async def one(pool, number):
        await asyncio.wrap_future(pool.submit(time.sleep, 0 if number else 0.01))
        found.append(number)

    with ThreadPoolExecutor() as pool:
        await asyncio.gather(one(pool, 0), one(pool, 1))
    found.append(step.done())
    await step
    return found


@pytest.mark.parametrize(("program", "value"), PROGRAMS)
def test_a_program_has_its_result_in_each_replay(runner, program, value, caplog):
    results = []

    async def check():
        w = Services()

        async def main(run):
            results.append(await program(w, run))
            await run.sleep("replay", HOUR)

        await w.start(main, flaky=1)
        assert await w.work(7) == Finished(None)
        assert len(w.done) == len(set(w.done))

    runner.run(check())
    assert results == [value, value]
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.parametrize("wrap", [lambda one: one, asyncio.create_task, asyncio.gather])
async def test_wait_for_records_what_a_timeout_does_so_that_python_may_be_upgraded(wrap):
    async def in_timeout(awaited, seconds):
        async with asyncio.timeout(seconds):
            await awaited

    async def records_under(limit):
        w = Services()

        async def main(run):
            sibling = asyncio.create_task(run.awaiting("other", bool))
            await limit(wrap(run.awaiting("paid", bool)), SECONDS)
            await sibling

        await w.start(main)
        return await w.store.checkpointer.load(ID)

    assert await records_under(asyncio.wait_for) == await records_under(in_timeout)


@pytest.mark.parametrize("wrap", [asyncio.gather, asyncio.shield])
async def test_an_unread_future_is_reported_once_and_not_when_it_is_collected(wrap, caplog):
    w = Services()

    async def main(run):
        _unread = wrap(w.step(run, "mail"))
        await run.sleep("delivery", 5 * HOUR)

    await w.start(main, mail=9)
    assert await w.work(6) == Finished(None)
    gc.collect()
    assert len(caplog.messages) == 3
    assert "step 'mail' in a background task failed" in caplog.messages[-1]


def test_a_cancellation_spares_a_shield_and_a_cleanup(runner):
    async def check():
        w = Services()

        async def main(run):
            try:
                await asyncio.gather(asyncio.shield(later(w, run, "a", 1)), later(w, run, "b", 1))
            finally:
                await later(w, run, "clean up", 2)

        await w.start(main)
        await w.cancel()
        assert (await w.work(4), w.done) == (CANCELLED, ["a", "clean up"])

    runner.run(check())
