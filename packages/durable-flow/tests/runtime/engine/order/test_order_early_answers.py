"""Answers that came before their race began return at once, also after a deploy adds a step."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

from durable_core import Completed, Retry
from probe import Effect, Held

HOUR = timedelta(hours=1)
SHORT = 0.01


async def race(**branches):
    """Returns the names of the branches that are done first, and cancels the others."""
    tasks = {name: asyncio.ensure_future(branch) for name, branch in branches.items()}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    for task in done:
        task.result()
    return [name for name, task in tasks.items() if task in done]


async def answered_early(probe, *names):
    for name in names:
        await probe.supply_now(name, name)


@pytest.mark.parametrize("has_crashed", [False, True])
@pytest.mark.parametrize("before", ["a", "b"])
async def test_an_added_step_keeps_a_race_of_two_answers_that_came_early(
    probe, before, has_crashed
):
    """RUN-ORDER-CHANGED, RUN-ORDER-OLD: both had returned when the race was decided."""

    async def body(run, added):
        async def wait(key):
            if key == added:
                await run.step("added", asyncio.sleep, SHORT, returns=object)
            return await run.awaiting(key, str)

        tasks = [asyncio.create_task(wait(key)) for key in "ab"]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await run.sleep("end", HOUR)
        return sorted(task.result() for task in done)

    for key in "ab":
        await probe.supply_now(key, key)
    await probe.advance(lambda run: body(run, None))
    if has_crashed:  # between the result of the added step and its position
        await probe.supply_now("added", None)
    await probe.advance(lambda run: body(run, before))
    probe.clock.advance(HOUR)
    assert await probe.advance(lambda run: body(run, before)) == Completed(["a", "b"])


@pytest.mark.parametrize("place", ["before a", "after a", "before b", "after b"])
async def test_an_added_step_that_retries_keeps_such_a_race(probe, place):
    """RUN-ORDER-CHANGED: the pass suspends without letting the other branch get ahead."""
    notify, retry = Effect(OSError(), OSError(), 1), Retry(HOUR / 2, HOUR / 2, attempts=3)

    async def wait(run, key):
        if added == f"before {key}":
            await run.step("notify", notify, returns=int, retry=retry)
        await run.awaiting(key, str)
        if added == f"after {key}":
            await run.step("notify", notify, returns=int, retry=retry)

    async def body(run):
        won = await race(a=wait(run, "a"), b=wait(run, "b"), c=run.awaiting("c", str))
        await run.step(" ".join(won), Effect(1), returns=int)
        await run.sleep("end", HOUR)
        return won

    await answered_early(probe, "a", "b")
    added = None
    await probe.advance(body)
    added = place
    for _ in range(2):
        assert (await probe.advance(body, force=True)).key == "notify"
        probe.clock.advance(HOUR)
    assert await probe.advance(body) == Completed(["a", "b"])
    assert notify.runs == 3


async def test_a_sleep_beside_a_step_does_not_end_the_replay_of_an_old_history(probe):
    """RUN-ORDER-OLD: the history without an order had both answers after the sleep."""

    async def body(run):
        watching = asyncio.create_task(run.step("watch", Held(1), returns=int))
        await asyncio.sleep(SHORT)
        won = await race(a=run.awaiting("a", str), b=run.awaiting("b", str))
        watching.cancel()
        await run.sleep("end", HOUR)
        return won

    await answered_early(probe, "a", "b")
    await probe.advance(body)
    probe.clock.advance(HOUR)
    assert await probe.advance(body) == Completed(["a", "b"])


async def test_an_added_rival_of_an_early_answer_does_not_begin(probe):
    """RUN-ORDER-CHANGED, RUN-ORDER-LOSER"""
    reject = Effect(1)

    async def body(run):
        rivals = {"approved": run.awaiting("approved", str)}
        if is_new:
            rivals["rejected"] = run.step("reject", reject, returns=int)
        won = await race(**rivals, withdrawn=run.awaiting("withdrawn", str))
        await run.sleep("end", HOUR)
        return won

    await answered_early(probe, "approved")
    is_new = False
    await probe.advance(body)
    probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body) == Completed(["approved"])
    assert reject.runs == 0


async def test_an_added_step_that_retries_in_a_loser_does_not_hold_up_the_race(probe):
    """RUN-ORDER-CHANGED: the loser's task is the first one."""

    async def withdrawn(run):
        if is_new:
            await run.step("remind", Effect(OSError()), returns=int, retry=Retry(HOUR, HOUR))
        await run.awaiting("withdrawn", str)

    async def body(run):
        won = await race(withdrawn=withdrawn(run), approved=run.awaiting("approved", str))
        await run.sleep("end", HOUR)
        return won

    await answered_early(probe, "approved")
    is_new = False
    await probe.advance(body)
    probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body) == Completed(["approved"])


async def test_a_step_added_after_the_race_gets_the_lock_of_the_loser(probe, caplog):
    """RUN-ORDER-CHANGED: it does not run alone, so the loser can end."""
    lock = asyncio.Lock()

    async def quote(run):
        async with lock:
            await run.step("quote", Held(1), returns=int)

    async def audit() -> None:
        async with lock:
            pass

    async def body(run):
        won = await race(quote=quote(run), approved=run.awaiting("approved", str))
        if is_new:
            await run.step("audit", audit)
        await run.sleep("end", HOUR)
        return won

    await answered_early(probe, "approved")
    is_new = False
    await probe.advance(body)
    probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body) == Completed(["approved"])
    assert not caplog.messages


async def test_a_call_that_ran_alone_before_such_a_race_gets_no_position(probe):
    """RUN-ORDER-ALONE: so a deploy can remove it."""

    async def body(run):
        if not is_new:
            await run.now("began")
        await run.awaiting("go", str)
        won = await race(a=run.awaiting("a", str), b=run.awaiting("b", str))
        await run.sleep("first", HOUR)
        await run.sleep("second", HOUR)
        return won

    await answered_early(probe, "a", "b")
    is_new = False
    await probe.advance(body)
    await probe.supply_now("go", "go")
    for _ in range(2):
        await probe.advance(body)
        probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body) == Completed(["a", "b"])


async def test_a_retry_loop_before_such_a_race_does_not_change_it(probe):
    """RUN-ORDER-ALONE: the code is the same on every pass."""
    outages = [ConnectionError()]

    def pay(_):
        if outages:
            raise outages.pop()
        return "paid"

    async def body(run):
        for _ in range(2):
            with suppress(ConnectionError):
                await run.transact("pay", pay, str)
                break
            await run.step("log", Effect(1), returns=int)
        await run.awaiting("go", str)
        won = await race(a=run.awaiting("a", str), b=run.awaiting("b", str))
        for number in range(3):
            await run.sleep(f"sleep {number}", HOUR)
        return won

    await answered_early(probe, "a", "b")
    await probe.advance(body)
    await probe.supply_now("go", "go")
    for _ in range(3):
        await probe.advance(body)
        probe.clock.advance(HOUR)
    assert await probe.advance(body) == Completed(["a", "b"])


async def test_the_log_names_an_added_step_that_outlasts_a_lease(probe, caplog):
    """RUN-ORDER-CHANGED: it may need the other branches, so they wait no longer."""
    has_answer = asyncio.Event()

    async def first(run):
        if is_new:
            await run.step("added", has_answer.wait, returns=bool)
        await run.awaiting("a", str)

    async def second(run):
        has_answer.set()
        await run.awaiting("b", str)

    async def body(run):
        await asyncio.gather(first(run), second(run))
        await run.sleep("end", HOUR)

    await answered_early(probe, "a", "b")
    is_new = False
    await probe.advance(body)
    has_answer.clear()
    is_new = True
    await probe.advance(body, alive=timedelta(seconds=SHORT))
    assert "its replay has continued beside the new step 'added'" in caplog.text
