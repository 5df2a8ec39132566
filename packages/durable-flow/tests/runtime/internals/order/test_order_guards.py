"""The order where a deploy, an old history or a race meets another special case."""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

from durable_core import Completed, Retry, keys
from durable_flow.runtime._engine.order.tickets import LIVE, Ticket
from durable_flow.runtime.history._order import Event, StoredOrder
from probe import Effect

SHORT, NEVER = 0.001, 3600
HOUR = timedelta(hours=1)
TIMED_OUT_IN_0_2 = [
    {"event": "interrupted", "call": "slow", "timer": 0},
    {"event": "cancelled", "call": "slow"},
]


async def recorded(probe, order, **results):
    for key, value in results.items():
        await probe.supply_now(key, value)
    await probe.supply_now(f"{keys.ORDER}1", {"order": order})


async def events_in(probe):
    return [entry.event for entry in StoredOrder("w", await probe.inner.load("w")).entries]


def step(run, name):
    return run.step(name, Effect(1), returns=int)


async def test_an_unnamed_timeout_that_cancelled_another_tasks_step_fires_again(probe):
    """RUN-ORDER-TIMER"""

    async def body(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(NEVER):
                return await asyncio.create_task(step(run, "slow"))
        return "late"

    await recorded(probe, TIMED_OUT_IN_0_2)
    assert await probe.advance(body) == Completed("late")


async def test_removed_unnamed_timeouts_are_skipped_and_logged_once(probe, caplog):
    """RUN-ORDER-CHANGED"""
    await recorded(probe, [*TIMED_OUT_IN_0_2, *TIMED_OUT_IN_0_2, "a"], a=1)
    assert await probe.advance(lambda run: step(run, "a")) == Completed(1)
    assert caplog.text.count("the timer that the order has at 'slow' is gone") == 1


async def test_an_added_step_that_something_outside_begins_is_named_as_added(probe):
    """RUN-ORDER-CHANGED: after a crash in that step, the next pass may still insert it."""
    seen, outside = [], asyncio.get_running_loop().create_future()

    async def look() -> None:
        seen.extend(StoredOrder("w", await probe.inner.load("w")).added)

    async def body(run):
        first = asyncio.create_task(step(run, "a"))
        await outside
        await run.step("added", look)
        return [await step(run, "b"), await first]

    await recorded(probe, ["b", "a"], a=1, b=1)
    running = asyncio.create_task(probe.advance(body))
    for _ in range(100):  # the pass does all that it can without that future
        await asyncio.sleep(0)
    outside.set_result(None)
    assert await running == Completed([1, 1])
    assert "added" in seen


async def test_only_the_timeout_around_an_added_step_is_logged_when_a_replay_suspends(
    probe, caplog
):
    """RUN-SUSPEND-UNTIMED"""
    retry = Retry(attempts=2, first=HOUR, most=HOUR)

    async def body(run):
        probe.leave(asyncio.wait_for(step(run, "a"), NEVER))
        async with asyncio.timeout(NEVER):
            await run.step("added", Effect(ConnectionError()), returns=int, retry=retry)
        await step(run, "b")

    await recorded(probe, ["b", "a"], a=1, b=1)
    await probe.advance(body)
    (lost,) = (line for line in caplog.messages if "will not wake it" in line)
    assert "the new call 'added'" in lost


async def test_a_step_that_was_cancelled_inline_ends_after_as_many_rounds_on_replay(probe):
    """RUN-ORDER-OLD"""

    async def body(run):
        loser = asyncio.create_task(step(run, "loser"))
        await asyncio.sleep(0)
        await run.awaiting("stop", bool)
        loser.cancel()
        rounds = 0
        while not loser.done():
            rounds += 1
            await asyncio.sleep(0)
        return rounds

    stop = {"event": "returned", "call": "stop", "inline": True, "noted": True}
    end = {"event": "cancelled", "call": "loser", "inline": True, "turns": 3}
    await recorded(probe, [stop, end], stop=True)
    assert await probe.advance(body) == Completed(1 + 3)


async def test_an_added_step_that_fails_among_inline_returns_gets_no_position(probe):
    """RUN-ORDER-OLD, RUN-ORDER-FAILED"""

    async def first(run):
        with suppress(ConnectionError):
            await run.step("added", Effect(ConnectionError()), returns=int)
        return "added" in run._pass.replay.order.log.known

    async def body(run):
        return await asyncio.gather(first(run), run.awaiting("a", int), run.awaiting("b", int))

    inline = {"event": "returned", "inline": True, "noted": True}
    await recorded(probe, [{**inline, "call": key} for key in "ab"], a=1, b=2)
    assert await probe.advance(body) == Completed([False, 1, 2])


async def test_a_step_that_fails_beside_a_spinning_branch_can_be_repeated(probe):
    ship = Effect(ConnectionError(), "shipped")

    async def attempts(run):
        with suppress(ConnectionError):
            await run.step("ship", ship, returns=str)
        return await run.step("ship", ship, returns=str)

    async def body(run):
        shipping = asyncio.create_task(attempts(run))
        while not shipping.done():  # noqa: ASYNC110 - it has to spin
            await asyncio.sleep(0)
        return shipping.result()

    assert await probe.advance(body) == Completed("shipped")


async def test_a_step_that_fails_beside_a_spinning_callback_can_be_repeated(probe):
    """RUN-ORDER-ALONE: the failure was parked, but has no position to lose."""
    ship = Effect(ConnectionError(), "shipped")

    async def body(run):
        def spin():
            if not main.done():
                main.get_loop().call_soon(spin)

        main = asyncio.current_task()
        spin()
        with suppress(ConnectionError):
            await run.step("ship", ship, returns=str)
        return await run.step("ship", ship, returns=str)

    assert await probe.advance(body) == Completed("shipped")
    assert await events_in(probe) == []


@pytest.mark.parametrize(
    "note",
    [
        lambda order: order.rank_by_deadline("inner", datetime.now(UTC)),
        lambda order: order.rank_by_entry("inner", keys.inbox_key(1)),
        lambda order: order.rank_by_arrival("inner", "notice"),
        lambda order: order.position_passed_over("inner"),
    ],
    ids=["overdue", "found", "arrived", "passed over"],
)
async def test_a_call_that_is_not_ordered_gets_neither_rank_nor_position(probe, note):
    """Such as a call that a step function makes."""

    async def body(run):
        order = run._pass.replay.order
        note(order)
        return [*order.parking.looking, *order.log.known]

    assert await probe.advance(body) == Completed([])


async def test_a_call_that_is_passed_over_ahead_of_its_position_moves_there(probe):
    """RUN-CANCEL-SHIELD-OUTSIDE: it does not keep the later position as well."""

    async def body(run):
        shielded = asyncio.create_task(run.awaiting("a", int))
        await asyncio.sleep(0)
        order = run._pass.replay.order
        order.position_passed_over("a")
        assert not order.expects_return("a")
        await step(run, "b")
        shielded.cancel()
        await asyncio.wait([shielded])

    await recorded(probe, ["b", "a"], b=1)
    await probe.advance(body)
    expected = [Event("returned", "a"), Event("returned", "b"), Event("cancelled", "a")]
    assert await events_in(probe) == expected


async def test_releasing_a_call_that_has_just_been_cancelled_raises_nothing(probe):
    """A branch that spins can cancel the call in the round before its release."""

    async def body(run):
        parking = run._pass.replay.order.parking
        released = asyncio.get_running_loop().create_future()
        ticket = Ticket("quote", None, LIVE, is_known=False)
        parked = parking.park(ticket, Event("returned", "quote"), LIVE, released)
        released.cancel()
        parking.release(parked)

    assert await probe.advance(body) == Completed(None)
