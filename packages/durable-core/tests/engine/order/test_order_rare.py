"""One test for each condition of the order that no everyday workflow needs."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.passes import Completed
from durable_core import keys
from probe import Effect, Held

HOUR = timedelta(hours=1)


async def recorded(probe, *markers, **results):
    for key, value in results.items():
        await probe.supply_now(key, value)
    for number, marker in enumerate(markers, 1):
        await probe.supply_now(f"{keys.ORDER}{number}", marker)


async def in_parallel(run, *names):
    """Returns the names of some steps, in the order in which they return."""
    returned = []

    async def step(name):
        await run.step(name, Effect(1), returns=int)
        returned.append(name)

    await asyncio.gather(*map(step, names))
    return returned


async def test_a_result_without_a_position_returns_before_those_that_were_stored_later(probe):
    """RUN-ORDER: the step once ran alone, because other workflows had the slots of a semaphore."""
    await recorded(probe, {"order": ["b", "a"]}, alone=1, a=1, b=1)
    outcome = await probe.advance(lambda run: in_parallel(run, "a", "b", "alone"))
    assert outcome == Completed(["alone", "b", "a"])


async def test_a_timer_waits_for_a_message_that_is_being_recorded(probe):
    """RUN-ORDER: the message wins, although the sleep needs no write and ends first."""

    async def body(run):
        reading = asyncio.ensure_future(run.receive("note", str, after=None))
        expiry = asyncio.ensure_future(run.sleep("expired", HOUR))
        await asyncio.wait([reading, expiry], return_when=asyncio.FIRST_COMPLETED)
        return "expired" if expiry.done() else "read"

    await probe.advance(body)
    await probe.inner.append("w", "hello")
    probe.clock.advance(2 * HOUR)
    write = probe.gate("record", keys.READ + "note")
    running = asyncio.create_task(probe.advance(body))
    await write.reached.wait()
    for _ in range(50):  # the pass does all that it can without that write
        await asyncio.sleep(0)
    write.open()
    assert await running == Completed("read")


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


async def test_an_added_call_that_is_cancelled_ends_before_the_recorded_calls_behind_it(probe):
    """RUN-ORDER-CHANGED: they are not taken for removed while the workflow waits for its end."""

    async def body(run):
        objection = asyncio.ensure_future(run.awaiting("objection", str))
        await run.step("notify", Effect(1), returns=int)
        objection.cancel()
        await asyncio.wait([objection])
        return await in_parallel(run, "a", "b")

    await recorded(probe, {"order": ["b", "a"]}, a=1, b=1)
    assert await probe.advance(body) == Completed(["b", "a"])


async def test_an_added_step_with_a_result_but_no_position_precedes_the_calls_behind_it(probe):
    """RUN-ORDER-CHANGED: the worker has died between the two writes."""
    slow, last = Held("slow"), Held("last")

    async def body(run):
        task = asyncio.create_task(run.step("slow", slow, returns=str))
        await asyncio.wait([task], timeout=0.001)
        await run.step("last", last, returns=str)
        await task
        return await in_parallel(run, "a", "b")

    await recorded(probe, {"order": ["b", "a"]}, a=1, b=1)
    crashing = asyncio.create_task(probe.advance(body))
    await last.began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await probe.supply_now("slow", "slow")
    last.go.set()
    assert await probe.advance(body) == Completed(["b", "a"])


async def test_a_call_that_something_outside_has_begun_is_begun_by_it_again(probe):
    """RUN-ORDER-TIMER: the replay goes on as soon as the workflow has made the call."""

    async def body(run):
        quote = asyncio.ensure_future(run.step("quote", Effect(1), returns=int))
        await asyncio.to_thread(int)
        await run.step("fallback", Effect(1), returns=int)
        was_quoted = quote.done()
        await quote
        return was_quoted

    order = [{"event": "began", "call": "fallback"}, "fallback", "quote"]
    await recorded(probe, {"order": order}, fallback=1, quote=1)
    before = await probe.inner.load("w")
    assert await probe.advance(body) == Completed(False)
    assert await probe.inner.load("w") == before


async def count_winners(run, *names):
    """Returns how many of some waits have ended when the first has, and cancels the others."""
    tasks = [asyncio.ensure_future(run.awaiting(name, int)) for name in names]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    await asyncio.wait(tasks)
    return len(done)


async def test_a_loser_that_ends_inline_lets_the_next_race_return_inline(probe):
    """RUN-ORDER-OLD: version 0.1 had both answers of the second race."""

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
