"""A workflow waits for a signal, reminds, and waits for it again."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from datetime import date

import pytest
from combining import in_turn
from timed_world import (
    CACHES,
    W,
    World,
    beside_step,
    in_virtual_time,
    now,
    race,
    seconds,
    take,
    until,
)

from durable_conformance.testing import replay
from durable_core import Cancelled, Finished, Recorded, SizeLimits, set_limits
from durable_flow.runtime import Again, answer, cancel, signal, status


def warnings_in(caplog):
    return [line for line in caplog.messages if "one bare function" not in line]


async def reminding(run):
    """Waits from 0 to 10, from 15 to 25, and from 30 to 40."""
    for number in range(3):
        if await run.awaiting("ok", bool, timeout=seconds(10), default=False):
            return number
        await run.step(f"remind {number}", take, 5)
    return "gave up"


async def escalating(run):
    first = await run.awaiting("ok", bool, timeout=seconds(10), default=False)
    await run.sleep("escalate", seconds(5))
    return [first, await run.awaiting("ok", bool)]


@pytest.mark.parametrize("once", [None, "event"])
@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize(("moment", "number"), [(5, 0), (12, 1), (20, 1), (27, 2), (35, 2)]),
)
@in_virtual_time
async def test_a_workflow_waits_again(monkeypatch, caplog, moment, number, once, cache):
    """RUN-AWAIT-AGAIN: the signal comes in each wait, and during each reminder."""
    world = World(monkeypatch)
    async with world.working(reminding, cache=cache) as store:
        await until(moment)
        sent = await signal(store, W, "ok", True, once=once)
        assert await world.result() == Finished(number)
        assert now() < max(moment, 15 * number) + 2
    assert sent.first is (once is not None or moment not in (12, 27))
    assert await replay(store, W, reminding)
    assert not warnings_in(caplog)


@pytest.mark.parametrize("deliver", [signal, answer])
@in_virtual_time
async def test_a_later_wait_hears_beside_a_step(monkeypatch, deliver):
    """RUN-AWAIT-AGAIN"""
    world = World(monkeypatch)
    async with world.working(beside_step(reminding)) as store:
        await until(20)
        assert await deliver(store, W, "ok", True) == Recorded(True, True)
        assert await world.result() == Finished(1)
        assert now() < 23


@in_virtual_time
async def test_an_answer_counts_only_in_a_wait(monkeypatch):
    """RUN-AWAIT-AGAIN: and a repeat gets the answer of the latest wait."""
    world = World(monkeypatch)
    async with world.working(reminding) as store:
        await until(12)
        assert await answer(store, W, "ok", True) == Recorded(False, False)
        await until(35)
        for _ in range(2):
            assert await answer(store, W, "ok", True) == Recorded(True, True)
            assert await world.result() == Finished(2)
        assert await answer(store, W, "ok", False) == Recorded(True, False)


@pytest.mark.parametrize("moment", [12, 20])
@in_virtual_time
async def test_a_signal_that_equals_the_default_counts(monkeypatch, moment):
    """RUN-AWAIT-AGAIN: or a wait without a timeout would never end."""
    world = World(monkeypatch)
    async with world.working(escalating) as store:
        await until(moment)
        await signal(store, W, "ok", False)
        assert await world.result() == Finished([False, False])


@pytest.mark.parametrize("has_ids", [False, True])
@in_virtual_time
async def test_each_signal_answers_one_wait_in_order(monkeypatch, has_ids):
    """RUN-AWAIT-AGAIN: a refusal, its repeat and an approval come during one reminder."""
    world = World(monkeypatch)
    async with world.working(reminding) as store:
        await until(12)
        for value in (False, False, True):
            await signal(store, W, "ok", value, once=str(value) if has_ids else None)
        assert await world.result() == Finished(2)
        assert now() < 22


@in_virtual_time
async def test_a_mistyped_signal_between_the_waits_can_be_corrected(monkeypatch):
    """RUN-AWAIT-AGAIN"""
    world = World(monkeypatch)
    async with world.working(escalating) as store:
        await until(12)
        for value in ("yes", True):
            await signal(store, W, "ok", value)
        assert await world.result() == Finished([False, True])


@dataclass
class Slot:
    day: date | None
    rooms: set[int]


@in_virtual_time
async def test_the_default_and_the_signal_may_be_typed(monkeypatch):
    """RUN-AWAIT-AGAIN"""
    world, chosen = World(monkeypatch), Slot(date(2030, 1, 2), {7})

    async def body(run):
        for number in range(3):
            slot = await run.awaiting("slot", Slot, timeout=seconds(10), default=Slot(None, set()))
            if slot.day:
                return [number, slot == chosen]
            await run.sleep(f"pause {number}", seconds(5))
        return None

    async with world.working(body) as store:
        await until(27)
        await signal(store, W, "slot", chosen)
        assert await world.result() == Finished([2, True])


@in_virtual_time
async def test_signals_that_later_waits_have_taken_are_not_unread(monkeypatch):
    """RUN-AWAIT-AGAIN: neither for the limit of the inbox, nor for `Again`."""
    world = World(monkeypatch)
    set_limits(world.store, SizeLimits(messages=2))

    async def body(run):
        if await run.input(bool | None):
            return await run.awaiting("ok", bool, timeout=seconds(1), default=True)
        for number in range(20):
            await run.awaiting("ok", bool, timeout=seconds(10), default=False)
            await run.sleep(f"pause {number}", seconds(2))
        return Again(True)

    async with world.working(body) as store:
        for number in range(20):
            await signal(store, W, "ok", False, once=str(number))
            await until(2 * number + 1)
        assert await world.result() == Finished(True)


@in_virtual_time
async def test_a_later_wait_has_a_name_of_its_own_and_can_be_cancelled(monkeypatch):
    """RUN-AWAIT-AGAIN"""
    world = World(monkeypatch)

    async def body(run):
        try:
            return await reminding(run)
        except Cancelled:
            return "withdrawn"

    async with world.working(body) as store:
        await until(20)
        assert [wait.key for wait in (await status(store, W)).waiting] == ["ok (durable:wait 2)"]
        await cancel(store, W)
        assert await world.result() == Finished("withdrawn")


@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("mishap", ["none", "failure", "race", "timeout"]),
)
@in_virtual_time
async def test_a_wait_waits_again_whatever_has_happened(monkeypatch, mishap, cache):
    """RUN-AWAIT-AGAIN"""
    world = World(monkeypatch)

    async def remind() -> None:
        if mishap == "failure":
            raise ConnectionError

    async def body(run):
        for number in range(4):
            rivals = [run.awaiting("withdrawn", bool)] if mishap == "race" else []
            if await race(run.awaiting("ok", bool, timeout=seconds(10), default=False), *rivals):
                return number
            with suppress(ConnectionError, TimeoutError):
                await run.step(f"remind {number}", remind)
                if mishap == "timeout":
                    await asyncio.wait_for(run.awaiting("seen", bool), 1)
        return "gave up"

    async with world.working(body, cache=cache) as store:
        await until(27)
        await signal(store, W, "ok", True)
        assert await world.result() == Finished(2)


async def expense(run):
    number = await run.input(int | None) or 0
    if await run.awaiting("ok", bool, timeout=seconds(10), default=False):
        return "approved"
    await run.step("remind", take, 5)
    return Again(number + 1) if number < 2 else "gave up"


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("once", [None, "event"]))
@in_virtual_time
async def test_again_warns_of_the_late_signal_that_it_discards(monkeypatch, caplog, once, cache):
    """RUN-SIGNAL-LATE: once, with the line and a remedy that works."""
    world = World(monkeypatch)
    async with world.working(expense, cache=cache) as store:
        await until(12)
        await signal(store, W, "ok", True, once=once)
        assert await world.result() == Finished("approved" if once else "gave up")
    line = f"expense ({__file__}:{expense.__code__.co_firstlineno + 2})"
    warning = (
        f"{W}: Again discards the signal 'ok', which came too late for the wait in {line}. To keep "
        "such a signal, send it with once=, or wait for it again before Again"
    )
    assert warnings_in(caplog) == ([] if once else [warning])


@in_virtual_time
async def test_again_warns_of_a_second_instalment(monkeypatch, caplog):
    """RUN-SIGNAL-LATE"""
    world = World(monkeypatch)

    async def body(run):
        if total := await run.input(int | None):
            return total
        amount = await run.awaiting("paid", int)
        await run.step("book", take, 5)
        return Again(amount)

    async with world.working(body) as store:
        for amount in (10, 20):
            await asyncio.sleep(1)
            await signal(store, W, "paid", amount)
        assert await world.result() == Finished(10)
    (warning,) = warnings_in(caplog)
    assert "Again discards the signal 'paid'" in warning


@in_virtual_time
async def test_a_late_signal_that_races_with_again_stays_out_of_the_next_iteration(monkeypatch):
    """RUN-SIGNAL-LATE: the sender has seen the first iteration, and writes in the second."""
    world = World(monkeypatch)
    deliver = world.store.deliver

    async def slow(*arguments, **options):
        await until(18)
        return await deliver(*arguments, **options)

    async def body(run):
        if await run.input(bool | None):
            return await reminding(run)
        await run.awaiting("ok", bool, timeout=seconds(10), default=False)
        await run.step("remind", take, 5)
        return Again(True)

    async with world.working(body) as store:
        await until(12)
        monkeypatch.setattr(store, "deliver", slow)
        assert await signal(store, W, "ok", True) == Recorded(False, False)
        assert await world.result() == Finished("gave up")
