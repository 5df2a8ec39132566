"""Positions that matter only beside a repeated step, a cancellation, or a running step."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest
from recorded_order import in_parallel, recorded

from durable_core import Cancelled, Completed, Retry, keys
from probe import Effect, Held

HOUR = timedelta(hours=1)
HOURLY = Retry(attempts=3, first=HOUR, most=HOUR)


async def test_a_step_that_a_loop_repeats_keeps_one_position(probe):
    """RUN-ORDER-FAILED: a replay makes the call once, so it has nothing to skip."""
    ship = Effect(ConnectionError(), "shipped")

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approval", bool))
        for _ in range(2):
            with suppress(ConnectionError):
                await run.step("ship", ship, returns=str)
                break
        await run.step("mail", Effect(1), returns=int)
        await approval

    await probe.advance(body)
    recorded = dict(await probe.inner.load("w"))
    await probe.advance(body)
    assert dict(await probe.inner.load("w")) == recorded
    assert ship.runs == 2


async def test_the_chosen_call_raises_before_a_failed_step_that_has_a_position(probe):
    """RUN-CANCEL: the order has the step next, and the step waits at the gate."""
    raised = []

    async def note_cancelled(call):
        try:
            await call
        except Cancelled as cancelled:
            raised.append(cancelled.key)
            raise

    async def body(run):
        approval = asyncio.create_task(note_cancelled(run.awaiting("approval", bool)))
        remind = run.step("remind", Effect(ConnectionError()), returns=int)
        await asyncio.gather(approval, note_cancelled(remind))

    await probe.supply_now("life:order:1", {"order": ["remind"], "waiting": ["approval"]})
    await probe.supply_now(keys.CANCEL, "not needed")
    await probe.advance(body)
    with pytest.raises(Cancelled):
        await probe.advance(body)
    assert raised == ["approval", "remind"]


async def test_an_early_step_begins_while_another_added_step_runs(probe):
    """RUN-ORDER-CHANGED: the workflow does not become idle before that."""
    flaky, has_succeeded = Effect(OSError(), 1), asyncio.Event()

    async def audit() -> None:
        await flaky()
        has_succeeded.set()

    async def watch() -> None:
        await has_succeeded.wait()

    async def body(run, version):
        added = []
        if version >= 2:
            added.append(run.step("audit", audit, retry=HOURLY))
            added.append(run.step("log", Effect(1), returns=int))
        if version >= 3:
            added.append(run.step("watch", watch))
        await asyncio.gather(*added)
        await asyncio.gather(*(run.step(name, Effect(1), returns=int) for name in "ab"))
        await run.sleep("end", 10 * HOUR)

    for version in (1, 2, 3):
        probe.clock.advance(2 * HOUR)
        outcome = await probe.advance(partial(body, version=version))
    assert outcome.key == "end"
    assert flaky.runs == 2


async def test_a_result_without_a_position_returns_before_those_that_were_stored_later(probe):
    """RUN-ORDER: the step once ran alone, because other workflows had the slots of a semaphore."""
    await recorded(probe, {"order": ["b", "a"]}, alone=1, a=1, b=1)
    outcome = await probe.advance(lambda run: in_parallel(run, "a", "b", "alone"))
    assert outcome == Completed(["alone", "b", "a"])


async def test_a_sleep_that_returned_inline_does_so_again_when_the_clock_goes_back(probe):
    """RUN-ORDER-OLD: the order says that the sleep is over, so it is no work to be done."""

    async def body(run):
        calls = [run.sleep("deadline", HOUR), run.awaiting("paid", bool)]
        tasks = list(map(asyncio.ensure_future, calls))
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait(tasks)
        return len(done)

    deadline = probe.clock.now() + HOUR
    await probe.supply_now(keys.SLEEP + "deadline", deadline.isoformat())
    inline = {"event": "returned", "inline": True, "noted": True}
    order = [{**inline, "call": "deadline"}, {**inline, "call": "paid"}]
    await recorded(probe, {"order": order}, paid=True)
    assert await probe.advance(body) == Completed(2)


async def count_winners(run, *names):
    """Returns how many of some waits have ended when the first has, and cancels the others."""
    tasks = [asyncio.ensure_future(run.awaiting(name, int)) for name in names]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    await asyncio.wait(tasks)
    return len(done)


async def test_a_loser_that_ends_inline_lets_the_next_race_return_inline(probe):
    """RUN-ORDER-OLD: the history without an order had both answers of the second race."""

    async def body(run):
        return [await count_winners(run, "loser", "a"), await count_winners(run, "b", "c")]

    await recorded(probe, a=1, b=1, c=1)
    assert await probe.advance(body) == Completed([1, 2])


async def test_a_loser_that_ended_inline_does_so_again_before_the_race_of_another_branch(probe):
    """RUN-ORDER-OLD: that branch keeps the pass from being quiet."""
    counts = []

    async def later(run):
        for _ in range(30):
            await asyncio.sleep(0)
        return await count_winners(run, "b", "c")

    async def body(run):
        counts.append(await asyncio.gather(count_winners(run, "loser", "a"), later(run)))
        await run.sleep("end", HOUR)

    await recorded(probe, a=1, b=1, c=1)
    for _ in range(2):
        await probe.advance(body)
    assert counts == [[1, 2]] * 2


async def test_a_wait_is_named_before_a_step_begins_beside_it(probe):
    """RUN-ORDER-CHANGED: the pass does not suspend, and the answer comes before its retry."""
    ship, vetoed = Effect(ConnectionError(), "shipped"), []

    async def quote_after_a_timer(run):
        quote = Held(1)
        quoting = asyncio.create_task(run.step("quote", quote, returns=int))
        await asyncio.sleep(0.001)
        quote.go.set()
        await quoting

    async def before_the_deploy(run):
        await quote_after_a_timer(run)
        await run.sleep("end", HOUR)

    async def body(run):
        veto = asyncio.create_task(run.awaiting("veto", bool))
        await quote_after_a_timer(run)
        vetoed.append(veto.done())
        await run.step("ship", ship, returns=str)

    await probe.advance(before_the_deploy)
    with pytest.raises(ConnectionError):
        await probe.advance(body)
    await probe.supply_now("veto", True)
    await probe.advance(body)
    assert vetoed == [False, False]
