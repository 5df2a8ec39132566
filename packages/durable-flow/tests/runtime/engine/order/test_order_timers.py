"""Timers of asyncio that decide between calls: a later pass repeats what they did, or refuses to go
on.
"""

import asyncio
import json
import time
from contextlib import AsyncExitStack
from datetime import timedelta

import anyio
import pytest
from combining import in_turn

from durable_core import Completed, Retry, Sleeping
from durable_core.errors import Nondeterministic
from durable_flow.runtime.execution.replay_check import replay
from probe import Effect, Held

HOUR = timedelta(hours=1)
SHORT, NEVER = 0.01, 3600


async def by_timeout(call, seconds):
    async with asyncio.timeout(seconds):
        return await call


async def by_wait_for(call, seconds):
    return await asyncio.wait_for(call, seconds)


async def by_timeout_around_a_group(call, seconds):
    async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
        task = group.create_task(call)
    return task.result()


async def by_the_outer_of_two(call, seconds):
    async with asyncio.timeout(seconds):
        try:
            return await asyncio.wait_for(call, NEVER / 2)
        except TimeoutError:
            return "the inner one fired"


async def by_wait(call, seconds):
    done, pending = await asyncio.wait([asyncio.ensure_future(call)], timeout=seconds)
    if done:
        return done.pop().result()
    pending.pop().cancel()
    raise TimeoutError


async def by_sleep(call, seconds):
    tasks = [asyncio.ensure_future(call), asyncio.create_task(asyncio.sleep(seconds))]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
    if tasks[0] not in done:
        raise TimeoutError
    return tasks[0].result()


async def by_anyio(call, seconds):
    while True:
        with anyio.fail_after(seconds) as limit:
            if not limit.cancel_called:  # on a busy machine it may be over before it sets a timer
                return await call


async def by_exit_stack(call, seconds):
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(seconds))
        return await call


LIMITS = [by_timeout, by_wait_for, by_wait, by_sleep, by_anyio]


def quoting(limited, seconds, quote):
    async def body(run):
        try:
            price = await limited(run.step("quote", quote, returns=str), seconds)
        except TimeoutError:
            price = await run.step("fallback", Effect("list price"), returns=str)
        await run.sleep("end", HOUR)
        return price

    return body


@pytest.mark.parametrize(
    "limited", [*LIMITS, by_timeout_around_a_group, by_the_outer_of_two, by_exit_stack]
)
async def test_a_timeout_that_fired_fires_again_without_the_wait(probe, limited):
    """RUN-ORDER-TIMER: the step does not run again, although it would be in time now."""
    assert isinstance(await probe.advance(quoting(limited, SHORT, Held("quote"))), Sleeping)
    probe.clock.advance(HOUR)
    quick = Effect("quote")
    assert await probe.advance(quoting(limited, NEVER, quick)) == Completed("list price")
    assert quick.runs == 0


@pytest.mark.parametrize("limited", [by_timeout, by_wait])
async def test_a_timeout_that_fired_as_the_step_began_fires_again(probe, limited):
    """RUN-ORDER-TIMER: as on a busy event loop, the timer is due before the pass is quiet."""
    assert isinstance(await probe.advance(quoting(limited, 0, Held("quote"))), Sleeping)
    probe.clock.advance(HOUR)
    quick = Effect("quote")
    assert await probe.advance(quoting(limited, NEVER, quick)) == Completed("list price")
    assert quick.runs == 0


async def test_a_timeout_that_fired_as_two_steps_began_fires_again(probe):
    """RUN-ORDER-TIMER: also if the workflow leaves them running."""

    def racing(seconds, quote):
        async def body(run):
            tasks = [asyncio.ensure_future(run.step(key, quote, returns=str)) for key in "ab"]
            done, _ = await asyncio.wait(tasks, timeout=seconds)
            price = "quote" if done else await run.step("list", Effect("list price"), returns=str)
            for task in tasks:
                task.cancel()
            await run.sleep("end", HOUR)
            return price

        return body

    assert isinstance(await probe.advance(racing(0, Held("quote"))), Sleeping)
    probe.clock.advance(HOUR)
    assert await probe.advance(racing(NEVER, Effect("quote"))) == Completed("list price")


@pytest.mark.parametrize("limited", [by_timeout, by_wait_for, by_wait])
async def test_a_timer_that_did_not_fire_leaves_no_record(probe, limited):
    """RUN-ORDER-TIMER, RUN-ORDER-ALONE: the workflow is sequential."""
    await probe.advance(quoting(limited, NEVER, Effect("quote")))
    assert list(await probe.inner.load("w")) == ["quote", "sleep:end"]


async def test_a_call_that_began_after_a_timeout_begins_again_before_the_slow_one_returns(probe):
    """RUN-ORDER-TIMER: `wait` cancels nothing, and the slow step is recorded in the end."""
    slow, hedged = Held("slow"), []

    async def body(run, seconds):
        first = asyncio.ensure_future(run.step("slow", slow, returns=str))
        done, _ = await asyncio.wait([first], timeout=seconds)
        hedged.append(not done)
        if not done:
            await run.step("hedge", Effect("hedge"), returns=str)
            slow.go.set()
        await first
        await run.sleep("end", HOUR)

    await probe.advance(lambda run: body(run, SHORT))
    await probe.advance(lambda run: body(run, NEVER))
    assert hedged == [True, True]


async def test_a_wakeup_that_cannot_be_repeated_fails_the_pass_before_any_effect(probe):
    """RUN-ORDER-TIMER: the error names the call, and the body cannot catch it."""
    quote, other = Held("quote"), Effect("other")

    async def body(run, outside):
        try:
            quoted = asyncio.ensure_future(run.step("quote", quote, returns=str))
            await asyncio.wait([quoted, outside], return_when=asyncio.FIRST_COMPLETED)
            await run.step("fallback", Effect("list price"), returns=str)
            quoted.cancel()
        except BaseException:
            await run.step("other", other, returns=str)
        await run.sleep("end", HOUR)

    begun = asyncio.ensure_future(quote.began.wait())
    await probe.advance(lambda run: body(run, begun))
    with pytest.raises(
        Nondeterministic, match="'w' cannot take the same path as before at 'fallback'"
    ):
        await probe.advance(lambda run: body(run, asyncio.Future()), alive=timedelta(seconds=0.05))
    assert (quote.runs, other.runs) == (1, 0)


async def test_a_timer_that_fires_only_on_replay_fails_the_pass(probe):
    """RUN-ORDER-TIMER: the step had returned in time, and the body has acted on that."""
    first, fallback = Effect("first"), Effect("fallback")

    async def second() -> str:
        while "first" not in await probe.keys():  # noqa: ASYNC110 - a memory store has nothing to wait on
            await asyncio.sleep(0.001)
        await asyncio.sleep(SHORT)
        return "second"

    async def body(run, delay, seconds):
        async def delayed():
            await asyncio.sleep(delay)
            await run.step("first", first, returns=str)

        async with asyncio.TaskGroup() as group:
            group.create_task(delayed())
            try:
                await by_timeout(run.step("second", second), seconds)
            except TimeoutError:
                await run.step("fallback", fallback, returns=str)
        await run.sleep("end", HOUR)

    await probe.advance(lambda run: body(run, 0, NEVER))
    with pytest.raises(Nondeterministic, match="'second'"):
        await probe.advance(lambda run: body(run, NEVER, 0), alive=timedelta(seconds=0.1))
    assert fallback.runs == 0


async def test_a_short_timeout_of_wait_around_an_answer_fires(probe):
    """RUN-ORDER-TIMER, RUN-SUSPEND-OUTSIDE: the pass does not suspend before, and a late answer
    changes nothing.
    """

    async def body(run):
        with pytest.raises(TimeoutError):
            await by_wait(run.awaiting("paid", bool), 0.1)
        await run.sleep("end", HOUR)

    assert (await probe.advance(body)).key == "end"
    await probe.supply_now("paid", True)
    assert (await probe.advance(body)).key == "end"


@pytest.mark.parametrize("limited", [by_timeout, by_wait_for, by_sleep])
async def test_timers_that_fired_at_the_same_moment_all_fire_again(probe, limited):
    """RUN-ORDER-TIMER, RUN-ORDER-LOSER: none of the steps runs again."""

    async def body(run, effect, delays):
        calls = [
            limited(run.step(f"quote {n}", effect, returns=str), delay)
            for n, delay in enumerate(delays)
        ]
        ended = await asyncio.gather(*calls, return_exceptions=True)
        await run.sleep("end", HOUR)
        return [type(one).__name__ for one in ended]

    # so that the timers fire in one turn
    asyncio.get_running_loop().call_later(SHORT / 2, time.sleep, 3 * SHORT)
    await probe.advance(lambda run: body(run, Held("quote"), [SHORT] * 3))
    probe.clock.advance(HOUR)
    quick = Effect("quote")
    assert await probe.advance(
        lambda run: body(run, quick, [SHORT, 3 * SHORT, 5 * SHORT])
    ) == Completed(["TimeoutError"] * 3)
    assert quick.runs == 0


@pytest.mark.parametrize("limited", [by_timeout, by_wait_for])
async def test_a_timeout_that_fires_while_the_branches_start_fires_again(probe, limited):
    """RUN-ORDER-TIMER: the event loop stalls before the pass has ever been quiet."""

    async def stall():
        for _ in range(6):
            await asyncio.sleep(0)
            time.sleep(SHORT / 2)  # noqa: ASYNC251

    async def body(run, seconds, quote):
        _, price = await asyncio.gather(stall(), quoting(limited, seconds, quote)(run))
        return price

    await probe.advance(lambda run: body(run, SHORT, Held("quote")))
    probe.clock.advance(HOUR)
    again = await probe.advance(lambda run: body(run, NEVER, Effect("quote")))
    assert again == Completed("list price")


async def test_a_timer_that_only_sets_a_variable_fires_again(probe):
    """RUN-ORDER-TIMER: it begins no call, and cancels none."""
    slow = Held("delivered")

    async def body(run, seconds):
        late = []
        timer = asyncio.get_running_loop().call_later(seconds, late.append, True)
        asyncio.get_running_loop().call_later(seconds, slow.go.set)
        await run.step("deliver", slow, returns=str)
        timer.cancel()
        await run.sleep("end", HOUR)
        return late

    await probe.advance(lambda run: body(run, 0))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, NEVER)) == Completed([True])


async def test_of_two_sleeps_the_same_one_wins_again(probe):
    """RUN-ORDER-TIMER: no call is open."""

    async def body(run, delays):
        sleeps = [asyncio.create_task(asyncio.sleep(one, n)) for n, one in enumerate(delays)]
        done, pending = await asyncio.wait(sleeps, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        await run.sleep("end", HOUR)
        return done.pop().result()

    await probe.advance(lambda run: body(run, [NEVER, SHORT]))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, [SHORT, NEVER])) == Completed(1)


@pytest.mark.parametrize("limited", [by_timeout, by_wait_for, by_wait])
async def test_a_slow_replay_does_not_make_a_step_late(probe, limited):
    """RUN-ORDER-TIMER: it waits for something outside, while the step waits for its turn."""
    second = Held("in time")

    async def body(run, outside, seconds):
        async def first():
            await outside
            await run.step("first", Effect(1), returns=int)
            second.go.set()

        timed = limited(run.step("second", second, returns=str), seconds)
        _, value = await asyncio.gather(first(), timed)
        await run.sleep("end", HOUR)
        return value

    await probe.advance(lambda run: body(run, asyncio.sleep(0), NEVER))
    probe.clock.advance(HOUR)
    slow = asyncio.ensure_future(asyncio.sleep(5 * SHORT))
    assert await probe.advance(lambda run: body(run, slow, SHORT)) == Completed("in time")


async def test_the_loser_of_a_race_does_not_begin_during_a_slow_replay(probe):
    """RUN-ORDER-LOSER"""

    async def body(run, outside, quote):
        loser = asyncio.create_task(run.step("quote", quote, returns=str))
        await outside
        await run.step("winner", Effect(1), returns=int)
        loser.cancel()
        await run.sleep("end", HOUR)

    await probe.advance(lambda run: body(run, asyncio.sleep(0), Held("quote")))
    slow, quote = asyncio.ensure_future(asyncio.sleep(5 * SHORT)), Effect("quote")
    await probe.advance(lambda run: body(run, slow, quote))
    assert quote.runs == 0


# Loops that poll


def polling(loops, pause, ticks, tick=asyncio.sleep):
    """Returns a body whose branches each poll beside a step, until they have so many ticks."""
    ended = asyncio.Event()

    async def body(run):
        turns = []

        async def poll(number):
            step = asyncio.create_task(run.step(f"export {number}", ended.wait, returns=bool))
            while not step.done():
                await tick(pause)
                turns.append(number)
                if len(turns) == ticks:
                    ended.set()

        await asyncio.gather(*map(poll, range(loops)))
        await run.step("turns", Effect(hash(tuple(turns))), returns=int)
        await run.sleep("end", HOUR)
        return hash(tuple(turns))

    return body


TICKS = {
    "sleep": asyncio.sleep,
    "a task for each": lambda pause: asyncio.create_task(asyncio.sleep(pause)),
    "wait": lambda pause: asyncio.wait([asyncio.Future()], timeout=pause),
}


@in_turn(pytest.mark.parametrize("loops", [1, 3]), pytest.mark.parametrize("tick", TICKS))
async def test_a_loop_that_polls_leaves_a_small_record_and_counts_the_same(probe, loops, tick):
    """RUN-ORDER-TICKS"""
    await probe.advance(polling(loops, 1e-9, 600, TICKS[tick]))
    records = await probe.inner.load("w")
    assert len(json.dumps(records)) < 700 * loops
    probe.clock.advance(HOUR)
    assert await probe.advance(polling(loops, NEVER, 0, TICKS[tick])) == Completed(records["turns"])


async def test_replay_repeats_timers_without_the_wait(probe):
    """RUN-ORDER-TICKS, RUN-REPLAY"""
    await probe.advance(polling(2, 1e-9, 20))
    replayed = await replay(probe.inner, "w", polling(2, NEVER, 0))
    assert (replayed.ok, replayed.new, replayed.unread, replayed.skipped) == (True, (), (), ())


# After a deploy


@pytest.mark.parametrize("limited", LIMITS)
async def test_an_added_step_with_a_timeout_does_not_get_the_timers_of_others(probe, limited):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED"""

    async def body(run, keys, seconds, quote):
        prices = []
        for key in keys:
            try:
                prices.append(await limited(run.step(key, quote, returns=str), seconds))
            except TimeoutError:
                prices.append("late")
        await run.sleep("end", HOUR)
        return prices

    await probe.advance(lambda run: body(run, "ab", SHORT, Held("quote")))
    probe.clock.advance(HOUR)
    keys = "abc" if limited is by_sleep else "cab"  # the task of a sleep has no call to tell it by
    for _ in range(2):
        outcome = await probe.advance(lambda run: body(run, keys, NEVER, Effect("quote")))
        assert outcome == Completed(["quote" if key == "c" else "late" for key in keys])


@pytest.mark.parametrize("limited", LIMITS)
async def test_a_step_that_is_added_inside_a_timeout_keeps_its_outcome(probe, limited):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED"""

    async def body(run, is_new, seconds, quote):
        async def ask():
            if is_new:
                await run.step("added", Effect(1), returns=int)
            return await run.step("quote", quote, returns=str)

        try:
            price = await limited(ask(), seconds)
        except TimeoutError:
            price = "late"
        await run.sleep("end", HOUR)
        return price

    await probe.advance(lambda run: body(run, False, SHORT, Held("quote")))
    probe.clock.advance(HOUR)
    quick = Effect("quote")
    for _ in range(2):
        assert await probe.advance(lambda run: body(run, True, NEVER, quick)) == Completed("late")
    assert quick.runs == 0


async def test_a_timer_does_not_fire_early_because_a_step_was_added(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED: it fired during the second step, and not the first."""
    second, reminded = Held(2), asyncio.Event()

    async def remind(seconds):
        await reminded.wait()
        await asyncio.sleep(seconds)
        second.go.set()

    async def body(run, is_new):
        reminder = asyncio.create_task(remind(NEVER if is_new else SHORT))
        if is_new:
            await run.step("added", asyncio.sleep, SHORT, returns=object)
        await run.step("first", Effect(1), returns=int)
        was_late = reminder.done()
        reminded.set()
        await run.step("second", second, returns=int)
        await run.sleep("end", HOUR)
        return was_late, reminder.done()

    await probe.advance(lambda run: body(run, False))
    probe.clock.advance(HOUR)
    outcome = await probe.advance(lambda run: body(run, True), force=True)
    assert outcome == Completed([False, True])


@pytest.mark.parametrize("way", ["call_later", "sleep"])
async def test_a_timer_that_a_library_sets_on_one_pass_only_is_skipped(probe, way):
    """RUN-ORDER-TIMER: no other timer fires in its place."""
    step = Held("in time")

    async def connect():
        if step.go.is_set():
            return
        if way == "sleep":
            await asyncio.sleep(SHORT)
            step.go.set()
        else:
            asyncio.get_running_loop().call_later(SHORT, step.go.set)

    async def body(run):
        async with asyncio.timeout(NEVER):
            _, value = await asyncio.gather(connect(), run.step("step", step, returns=str))
        await run.sleep("end", HOUR)
        return value

    await probe.advance(body)
    probe.clock.advance(HOUR)
    assert await probe.advance(body) == Completed("in time")


@pytest.mark.parametrize("missing", ["a step", "a timer"])
async def test_a_wait_that_was_in_time_does_not_hold_up_a_replay_that_misses(probe, missing):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED: the replay does not wait until the timeout fires."""
    second = Held("in time")

    async def first(run, is_old):
        if is_old and missing == "a step":
            await run.step("first", Effect(1), returns=int)
            second.go.set()
        elif is_old:
            asyncio.get_running_loop().call_later(SHORT, second.go.set)

    async def body(run, is_old):
        timed = by_wait(run.step("second", second, returns=str), NEVER)
        _, value = await asyncio.gather(first(run, is_old), timed)
        await run.sleep("end", HOUR)
        return value

    await probe.advance(lambda run: body(run, True))
    probe.clock.advance(HOUR)
    outcome = await probe.advance(lambda run: body(run, False), alive=3 * HOUR, budget=3 * HOUR)
    assert outcome == Completed("in time")


async def test_a_sleep_that_a_deploy_moves_into_a_task_fires_at_its_position(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED"""

    async def body(run, is_new):
        if is_new:
            return await asyncio.create_task(quoting(by_sleep, NEVER, Effect("quote"))(run))
        return await quoting(by_sleep, SHORT, Held("quote"))(run)

    await probe.advance(lambda run: body(run, False))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, True)) == Completed("list price")


async def test_a_moved_sleep_with_no_call_beside_it_leaves_its_position_to_no_other(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED: the pass is not idle before it fires."""

    async def pause(seconds):
        await asyncio.sleep(seconds)

    async def warm_up():
        async with asyncio.timeout(NEVER):  # a second timer, so that the sleep gets a position
            await pause(SHORT)

    async def body(run, is_new):
        await (asyncio.create_task(warm_up()) if is_new else warm_up())
        late = asyncio.create_task(pause(NEVER))
        quotes = asyncio.gather(*(run.step(name, Effect(1), returns=int) for name in "ab"))
        await asyncio.wait([late, quotes], return_when=asyncio.FIRST_COMPLETED)
        outcome = "in time" if late.cancel() else "late"
        await run.sleep("end", HOUR)
        return outcome

    await probe.advance(lambda run: body(run, False))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, True)) == Completed("in time")


async def test_a_sleep_that_a_deploy_puts_in_a_timeout_takes_no_position_of_a_later_one(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED: the first sleep was alone, and so has none of its own."""
    quote = Held("quote")

    async def pause(seconds):
        await asyncio.sleep(seconds)

    async def body(run, is_new):
        async with asyncio.timeout(NEVER if is_new else None):
            await pause(SHORT)
        quoted = asyncio.create_task(run.step("quote", quote, returns=str))
        late = asyncio.create_task(pause(NEVER if is_new else SHORT))
        done, _ = await asyncio.wait([quoted, late], return_when=asyncio.FIRST_COMPLETED)
        quote.go.set()
        await quoted
        await run.sleep("end", HOUR)
        return "late" if late in done else "in time"

    await probe.advance(lambda run: body(run, False))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, True)) == Completed("late")


async def test_sleeps_that_move_together_with_a_race_keep_its_winner(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED"""
    quote = Held("quote")

    async def pause(seconds):
        await asyncio.sleep(seconds)

    async def ask(run, is_new):
        async with asyncio.timeout(NEVER):
            await pause(SHORT)
        quoted = asyncio.create_task(run.step("quote", quote, returns=str))
        await pause(NEVER if is_new else SHORT)
        outcome = "in time" if quoted.done() else "late"
        quote.go.set()
        await quoted
        return outcome

    async def body(run, is_new):
        outcome = await (asyncio.create_task(ask(run, True)) if is_new else ask(run, False))
        await run.sleep("end", HOUR)
        return outcome

    await probe.advance(lambda run: body(run, False))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, True)) == Completed("late")


def expiring(added):
    """Returns a body in which a payment races a sleep, with something added before the sleep."""

    async def expire(run):
        await added(run)
        await run.sleep("expired", HOUR)

    async def body(run):
        tasks = [asyncio.create_task(run.awaiting("paid", bool)), asyncio.create_task(expire(run))]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        outcome = "shipped" if done.pop().result() else "released"
        await run.step(outcome, Effect(1), returns=int)
        await run.sleep("end", HOUR)
        return outcome

    return body


async def expired_then_paid(probe):
    for _ in range(2):
        await probe.advance(expiring(lambda _: asyncio.sleep(0)))
        probe.clock.advance(HOUR)
    await probe.supply_now("paid", True)


@pytest.mark.parametrize("call", ["step", "each"])
async def test_an_added_step_that_retries_keeps_the_winner(probe, call):
    """RUN-ORDER-CHANGED"""
    notify, retry = Effect(OSError(), OSError(), 1), Retry(HOUR / 2, HOUR / 2, attempts=3)

    async def added(run):
        if call == "step":
            await run.step("notify", notify, returns=int, retry=retry)
        else:
            await run.each("notify", notify, ["ada"], returns=int, retry=retry)

    await expired_then_paid(probe)
    for _ in range(2):
        assert (await probe.advance(expiring(added), force=True)).key.startswith("notify")
        probe.clock.advance(HOUR)
    assert await probe.advance(expiring(added)) == Completed("released")
    assert "shipped" not in await probe.keys()


async def test_a_replay_that_goes_on_beside_an_added_wait_says_so(probe, caplog):
    """RUN-ORDER-CHANGED: the call behind it cannot be told from one that was removed."""
    await expired_then_paid(probe)
    await probe.advance(expiring(lambda run: run.awaiting("approved", bool)))
    assert "continues without 'expired' while the new call 'approved' waits" in caplog.text


@pytest.mark.parametrize("beside", ["nothing", "a wait"])
async def test_a_removed_step_does_not_hold_up_a_timer_that_follows_it(probe, beside):
    """RUN-ORDER-CHANGED: no call waits for the removed one, only the timer."""

    async def branch(run, has_steps):
        if has_steps:
            await asyncio.gather(*(run.step(key, Effect(1), returns=int) for key in "ab"))
        await asyncio.gather(asyncio.sleep(SHORT), asyncio.sleep(SHORT))
        return await run.awaiting("packed", str)

    async def body(run, has_steps):
        if beside == "nothing":
            return await branch(run, has_steps)
        return await by_race(branch(run, has_steps), run.sleep("expired", HOUR))

    async def by_race(*calls):
        tasks = [asyncio.ensure_future(call) for call in calls]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        tasks[1].cancel()
        return done.pop().result()

    await probe.advance(lambda run: body(run, True))
    assert "packed" in (await probe.advance(lambda run: body(run, False))).waiting


@pytest.mark.parametrize("limit", [by_wait, by_sleep])
async def test_a_removed_step_does_not_make_a_step_beside_it_late(probe, limit):
    """RUN-ORDER-CHANGED: the replay does not wait for the timer to bring the missing call."""

    async def body(run, keys, seconds):
        steps = [run.step(key, Effect(1), returns=int) for key in keys]
        *_, quote = await asyncio.gather(
            *steps, limit(run.step("quote", Effect(2), returns=int), seconds)
        )
        await run.sleep("end", HOUR)
        return quote

    await probe.advance(lambda run: body(run, ["removed"], NEVER))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, [], SHORT)) == Completed(2)
