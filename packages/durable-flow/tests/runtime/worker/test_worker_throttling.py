"""A failing workflow that keeps being woken is slowed down, but still obeys and takes answers."""

import asyncio
from datetime import timedelta
from itertools import pairwise

import pytest
from combining import in_turn
from outages import SECOND, Outage, W

from durable_core import Cancelled, Failed, Finished, Retry
from durable_flow.runtime import cancel, send, signal, start, status

NOW = timedelta(0)
MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
HOURLY = Retry.forever(first=HOUR, most=HOUR)
UNTHROTTLED = 22  # calls: two failures that count, and 20 early passes

ARRIVALS = {
    "message": lambda store, number: send(store, W, number),
    "signal": lambda store, number: signal(store, W, "event", 1, once=str(number)),
    "repeated signal": lambda store, _: signal(store, W, "event", 1, once="same"),
    "signal of a new name": lambda store, number: signal(store, W, f"event {number}", 1),
    "value of a new name": lambda store, number: store.arrive(W, f"event {number}", 1),
    "child's end": lambda store, number: store.arrive(W, f"ended:child/{number}", {"value": 1}),
}
WAKEUPS = {
    **ARRIVALS,
    "repeated message": lambda store, _: send(store, W, 1, once="same"),
    "make_due": lambda store, _: store.scheduler.make_due(W),
}


async def wake_after_each_call(outage, kind, seconds):
    reported = 0
    for _ in range(seconds):
        if reported < len(outage.calls) and await outage.result(W) is None:
            reported = len(outage.calls)
            await WAKEUPS[kind](outage.store, reported)
        await outage.work()


async def flood(outage, kind="message", count=30):
    for number in range(count):
        await WAKEUPS[kind](outage.store, number)
        await outage.work()
    return outage


def gaps(calls):
    return [later - earlier for earlier, later in pairwise(calls)]


@in_turn(
    pytest.mark.parametrize("is_split", [False, True]), pytest.mark.parametrize("kind", WAKEUPS)
)
async def test_a_failure_that_causes_a_wakeup_is_slowed_down(kind, is_split):
    """RUN-WORK-THROTTLE"""
    outage = await Outage(HOURLY, is_split=is_split).begin()
    await wake_after_each_call(outage, kind, 180)
    assert len(outage.calls) <= 32 + 20 + 2
    assert gaps(outage.calls)[-3:] == pytest.approx([1, 60, 60], abs=1)


@pytest.mark.parametrize("kind", ["message", "make_due"])
async def test_a_backoff_of_less_than_a_minute_is_kept(kind):
    """RUN-WORK-THROTTLE"""
    outage = await Outage(Retry.forever(first=10 * SECOND, most=10 * SECOND)).begin()
    await wake_after_each_call(outage, kind, 120)
    assert all(5 <= gap <= 11 for gap in gaps(outage.calls)[-5:])


async def test_the_history_stops_growing_with_the_wakeups():
    outage = await Outage(HOURLY).begin()
    await flood(outage)
    await outage.work(after=MINUTE)
    notes = await outage.notes()
    for _ in range(5):
        await outage.work(after=2 * HOUR)
    assert len(await outage.notes()) <= len(notes) + 1


async def test_a_postponed_workflow_shows_its_failure_and_its_attempt():
    outage = await flood(await Outage(HOURLY).begin())
    listed = await status(outage.store, W)
    assert len(outage.calls) == UNTHROTTLED
    assert (listed.state, listed.attempt) == ("retrying", 3)
    assert "down" in listed.reason


async def test_a_crash_does_not_start_the_count_over():
    outage = await flood(await Outage(HOURLY).begin())
    await send(outage.store, W, None)
    assert await outage.store.begin(NOW, MINUTE)  # and is never acknowledged
    await outage.work(after=10 * MINUTE)
    await flood(outage)
    assert len(outage.calls) == UNTHROTTLED + 1


async def test_twin_a_feed_gets_all_its_messages_within_a_minute_of_an_outage():
    outage = Outage(HOURLY)

    async def feed(run):
        await run.step("save", outage.save)
        return [message.value for message in await run.receive("news", int, after=None)]

    outage.bodies["w"] = feed
    await flood(await outage.begin())
    outage.is_over = True
    await outage.work(after=MINUTE)
    assert await outage.result(W) == Finished(list(range(30)))


async def test_twin_the_next_outage_has_its_own_early_passes():
    """RUN-WORK-THROTTLE"""
    outage = Outage(HOURLY)

    async def body(run):
        await run.step("save", outage.save)
        outage.is_over = False
        await run.step("save again", outage.save)

    outage.bodies["w"] = body
    await flood(await outage.begin())
    outage.is_over = True
    await outage.work(after=MINUTE)
    outage.calls.clear()
    await flood(outage, count=20)
    assert len(outage.calls) == 20


async def test_twin_a_cancel_acts_immediately():
    """RUN-WORK-THROTTLE-URGENT"""
    outage = await flood(await Outage(HOURLY).begin())
    await cancel(outage.store, W, "now")
    await outage.work(after=NOW)
    assert await outage.result(W) == Failed("now", cancelled=True)


async def test_twin_a_cancel_during_the_failing_pass_acts_immediately():
    outage = await flood(await Outage(HOURLY).begin())

    async def save() -> None:
        await cancel(outage.store, W, "now")
        await outage.save()

    outage.bodies["w"] = lambda run: run.step("save", save)
    await outage.work(after=MINUTE)
    assert await outage.result(W) == Failed("now", cancelled=True)


async def test_twin_the_deadline_is_kept():
    outage = Outage(HOURLY)
    await start(outage.store, W, deadline=40 * SECOND)
    await flood(outage)
    await outage.work(after=11 * SECOND)
    assert (await outage.result(W)).cancelled


async def test_a_failing_cleanup_is_slowed_down_and_can_be_given_up():
    """RUN-WORK-THROTTLE-URGENT"""
    outage = Outage(HOURLY)

    async def body(run):
        try:
            await run.awaiting("never", bool)
        except Cancelled:
            await run.step("refund", outage.save)
            raise

    outage.bodies["w"] = body
    await outage.begin()
    await cancel(outage.store, W)
    await flood(outage)
    assert len(outage.calls) == UNTHROTTLED
    await cancel(outage.store, W, give_up="refund")
    await outage.work(after=NOW)
    assert (await outage.result(W)).cancelled


async def test_twin_an_answer_acts_immediately():
    """RUN-WORK-THROTTLE-URGENT"""
    outage = Outage(HOURLY)

    async def body(run):
        await asyncio.gather(run.step("save", outage.save), run.awaiting("approved", bool))

    outage.bodies["w"] = body
    await flood(await outage.begin())
    assert len(outage.calls) == UNTHROTTLED
    outage.is_over = True
    await outage.store.arrive(W, "approved", True)
    await outage.work(after=NOW)
    assert await outage.result(W) == Finished(None)


async def with_wrong_signal(name):
    outage = Outage(HOURLY)

    async def body(run):
        outage.calls.append(outage.clock.monotonic())
        return await run.awaiting(name, str)

    outage.bodies["w"] = body
    await start(outage.store, W)
    await signal(outage.store, W, name, 10)
    return outage


@pytest.mark.parametrize("kind", ARRIVALS)
async def test_twin_a_corrected_signal_acts_immediately(kind):
    """RUN-WORK-THROTTLE-URGENT"""
    outage = await flood(await with_wrong_signal("amount"), kind)
    await signal(outage.store, W, "amount", "ten", once="corrected")
    await outage.work(after=NOW)
    assert await outage.result(W) == Finished("ten")


async def test_endless_signals_of_the_wrong_type_are_slowed_down():
    outage = await flood(await with_wrong_signal("event"), "signal")
    assert len(outage.calls) == UNTHROTTLED


async def test_a_damaged_throttle_is_passed_over():
    outage = await Outage(HOURLY).begin()
    await outage.store.checkpointer.supply(W, "life:backoff:throttle:1", {"early": "many"})
    await flood(outage)
    assert len(outage.calls) == UNTHROTTLED


async def test_arrivals_do_not_repeat_the_error_of_a_tenth_failure(caplog):
    outage = await Outage(HOURLY).begin()
    await flood(outage, "make_due", 8)
    await flood(outage, "message", 5)
    assert [record.levelname for record in caplog.records].count("ERROR") == 1
