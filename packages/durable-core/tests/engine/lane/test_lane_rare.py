"""One test for each condition of the lane that no everyday workflow needs."""

import asyncio
import json
import sys
from contextlib import suppress

import pytest
from wrapping import wrap_in_blocks

from durable_conformance.passes import Completed
from durable_core._introspection import owners
from probe import Effect, Held, probing

SHORT, NEVER = 0.001, 3600
ENDLESS = 10_000  # rounds of the event loop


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


async def test_a_race_of_sleeps_that_0_3_named_after_a_wrapper_keeps_its_winner(probe, monkeypatch):
    """RUN-LOOP-WRAPPED: no call is open, so nothing looks for a timer that has another name."""

    async def race(first, second):
        sleeps = [asyncio.sleep(first, "first"), asyncio.sleep(second, "second")]
        tasks = list(map(asyncio.create_task, sleeps))
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        return done.pop().result()

    async with probing() as earlier:
        await earlier.advance(lambda _: race(SHORT, NEVER))
        history = json.dumps(await earlier.inner.load("w"))
    assert "sleep in a task" in history
    for key, value in json.loads(history.replace("sleep in a task", "sleep in monitored")).items():
        await probe.supply_now(key, value)

    monkeypatch.setattr(owners, "_wrappers", {})
    asyncio.get_running_loop().set_task_factory(wrap_in_blocks)
    assert await probe.advance(lambda _: race(NEVER, SHORT)) == Completed("first")


async def test_a_replay_puts_a_coarse_clock_past_the_deadline_of_a_timer(probe, monkeypatch):
    """RUN-LOOP: a clock that counts milliseconds stands still while the timer fires."""
    loop, now, deadline = asyncio.get_running_loop(), 0.2, 0.9
    assert now + (deadline - now) < deadline

    async def body(run, when):
        with suppress(TimeoutError):
            async with asyncio.timeout_at(when):
                await run.step("quote", Held(1), returns=int)
        return loop.time() >= when

    await probe.advance(lambda run: body(run, loop.time()))
    with monkeypatch.context() as patch:
        patch.setattr(type(loop), "time", lambda _: now)
        assert await probe.advance(lambda run: body(run, deadline)) == Completed(True)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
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
