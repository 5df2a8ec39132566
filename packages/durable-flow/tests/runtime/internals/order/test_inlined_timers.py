"""A history in which Python 3.11 has named timers goes on the same way, or fails.

The orders have the names that release 0.15 stores for such functions under Python 3.11.
"""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Completed
from durable_core.errors import Nondeterministic
from durable_core.keys import ORDER
from probe import Effect

SHORT, NEVER = 0.01, 3600


def fired(name):
    return {"ticks": [name], "count": 1}


async def store(probe, *order, **results):
    for key, value in results.items():
        await probe.supply_now(key, value)
    await probe.supply_now(f"{ORDER}1", {"order": list(order)})


def limited(coroutine):
    return asyncio.wait_for(coroutine, 2 * NEVER)


async def in_time(run, key, seconds=NEVER):
    quote = asyncio.create_task(run.step(key, Effect(1), returns=int))
    await asyncio.sleep(seconds)
    was_in_time = quote.done()
    await quote
    return was_in_time


async def race(first, second):
    sleeps = [asyncio.sleep(first, "first"), asyncio.sleep(second, "second")]
    tasks = list(map(asyncio.create_task, sleeps))
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        for task in tasks:
            task.cancel()


async def assert_refused(probe, body):
    with pytest.raises(Nondeterministic, match=r"on a worker with Python 3\.11"):
        await probe.advance(body)


async def test_the_only_timer_inside_wait_for_fires_at_its_position(probe):
    await store(probe, fired("sleep in in_time/in_time#1"), "a", a=1)
    assert await probe.advance(lambda run: limited(in_time(run, "a"))) == Completed(False)


async def test_a_race_of_sleeps_with_the_same_winner_goes_on(probe):
    await store(probe, fired("sleep in a task/race#1/sleep#1"))
    assert await probe.advance(lambda _: limited(race(SHORT, NEVER))) == Completed("first")


async def test_a_race_of_sleeps_with_another_winner_fails(probe):
    await store(probe, fired("sleep in a task/race#1/sleep#1"))
    await assert_refused(probe, lambda _: limited(race(NEVER, SHORT)))


async def test_a_race_whose_loser_has_got_the_name_of_a_later_winner_fails(probe):
    async def body(_):
        return [await limited(race(SHORT, NEVER)), await race(SHORT, NEVER)]

    await store(probe, fired("sleep in a task/race#1/sleep#1"), fired("sleep in a task/sleep#2"))
    await assert_refused(probe, body)


async def test_a_timer_that_has_got_the_name_of_a_later_one_fails(probe):
    async def body(run):
        return [await limited(in_time(run, "a")), await in_time(run, "b")]

    order = fired("sleep in in_time/in_time#1"), "a", fired("sleep in in_time"), "b"
    await store(probe, *order, a=1, b=1)
    await assert_refused(probe, body)


async def test_timers_of_two_branches_that_could_be_confused_fail(probe):
    async def body(run):
        calls = in_time(run, "a", SHORT), in_time(run, "b")
        return await asyncio.gather(*map(limited, calls))

    first, second = (fired(f"sleep in in_time/wait_for#{one}/in_time#1") for one in (1, 2))
    await store(probe, first, "a", "b", second, a=1, b=1)
    await assert_refused(probe, body)


async def test_a_sleep_in_a_comprehension_beside_a_step_fails(probe):
    async def body(run):
        quote = asyncio.create_task(run.step("a", Effect(1), returns=int))
        return [await asyncio.sleep(SHORT) or quote.done() for _ in range(2)]

    await store(probe, fired("sleep in <listcomp>"), "a", fired("sleep in <listcomp>#2"), a=1)
    await assert_refused(probe, body)


async def test_a_pending_sleep_keeps_its_deadline(probe):
    async def remind(run):
        reminder = asyncio.create_task(asyncio.sleep(NEVER))
        try:
            await run.awaiting("paid", bool)
        finally:
            reminder.cancel()

    due = probe.clock.now() + timedelta(minutes=5)
    deadlines = {"sleep in a task/remind#1/sleep#1": due.isoformat()}
    await probe.supply_now(f"{ORDER}1", {"order": [], "waiting": ["paid"], "deadlines": deadlines})
    outcome = await probe.advance(lambda run: limited(remind(run)))
    assert outcome.due == due


async def test_twin_a_task_of_the_function_that_wait_for_runs_keeps_its_timer(probe):
    """The stored name is that of a real task, which sets its timer late."""
    may_sleep = asyncio.Event()

    async def pause(seconds, *, is_late):
        if is_late:
            await may_sleep.wait()
        await asyncio.sleep(seconds)
        may_sleep.set()

    async def body(run):
        late = asyncio.create_task(pause(NEVER, is_late=True))
        await limited(pause(SHORT, is_late=False))
        await late

    await store(probe, fired("sleep in pause/pause#1"))
    assert await probe.advance(body) == Completed(None)
