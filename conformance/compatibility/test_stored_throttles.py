"""The early retries that a release has counted still slow wakeups down. [RUN-WORK-THROTTLE]"""

from datetime import timedelta

from conformance.compatibility.cases import cases_of
from conformance.compatibility.snoozes import run_now
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.throttles import (
    HELD,
    NEARLY,
    POSTPONED,
    RECOVERED,
    SLOWED,
    WOKEN,
    Orders,
)
from durable_core import Finished
from durable_flow.runtime import result, signal, status
from durable_flow.runtime.worker._failures import throttling as _throttling

# In place of the minute for which a wakeup waits, so that it has not passed since the release.
DECADES = timedelta(days=365 * 40)


async def check_only_urgent_and_punctual_retries_run(orders):
    await orders.settle()
    assert orders.calls == {WOKEN: ["charge"], POSTPONED: ["charge"]}


async def check_counts_continue(orders):
    orders.calls.clear()
    for one in NEARLY, SLOWED, HELD, WOKEN, POSTPONED, RECOVERED:
        await orders.nudge(one, times=3)
    assert orders.calls == {NEARLY: ["charge"], RECOVERED: ["ship"] * 3}


async def check_answer_and_operator_do_not_wait(store, orders):
    """The release has noted that the failed pass was waiting for the address."""
    orders.calls.clear()
    orders.failing.clear()
    await signal(store, SLOWED, "address", "Oslo")
    await run_now(store, HELD)
    await orders.settle()
    assert orders.calls == {SLOWED: ["charge", "ship"], HELD: ["charge"]}
    assert await result(store, SLOWED) == Finished("Oslo")


@cases_of("throttles")
async def test_wakeups_wait_within_the_minute(fixture, monkeypatch):
    monkeypatch.setattr(_throttling, "_INTERVAL", DECADES)
    async with restored(fixture) as (store, _):
        orders = Orders(store)
        await check_only_urgent_and_punctual_retries_run(orders)
        await check_counts_continue(orders)
        await check_answer_and_operator_do_not_wait(store, orders)


@cases_of("throttles")
async def test_a_held_wakeup_runs_after_the_minute(fixture):
    async with restored(fixture) as (store, _):
        orders = Orders(store)
        before = await status(store, HELD)
        await orders.settle()
        after = await status(store, HELD)
        assert orders.calls[HELD] == ["charge"]
        assert (after.state, after.attempt) == ("retrying", before.attempt)
        assert orders.calls[SLOWED] == []
