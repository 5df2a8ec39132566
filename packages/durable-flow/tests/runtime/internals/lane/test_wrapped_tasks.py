"""A monitoring tool that wraps the coroutine of each task changes nothing."""

import asyncio
from datetime import timedelta

import pytest
from wrapping import monitored, wrap_eagerly, wrap_in_blocks, wrap_in_proxy, wrap_twice

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Completed, Finished, Retry, Sleeping
from durable_core.keys import ORDER
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime._introspection import owners
from probe import Effect, Held, probing

HOUR = timedelta(hours=1)
SHORT, NEVER = 0.01, 3600


def by_factory(factory):
    return lambda _: asyncio.get_running_loop().set_task_factory(factory)


def before_the_loop(monkeypatch):
    """As OpenTelemetry does: the loop never sees the application's coroutine."""
    create_task = asyncio.create_task
    monkeypatch.setattr(
        asyncio, "create_task", lambda one, **how: create_task(monitored(one), **how)
    )


TOOLS = {
    "blocks": by_factory(wrap_in_blocks),
    "twice": by_factory(wrap_twice),
    "proxy": by_factory(wrap_in_proxy),
    "before the loop": before_the_loop,
    "eager": by_factory(wrap_eagerly),
}


@pytest.fixture(params=TOOLS)
def switch_on(request, monkeypatch):
    monkeypatch.setattr(owners, "_wrappers", {})
    return lambda: TOOLS[request.param](monkeypatch)


def racing(seconds, quote):
    async def wait():
        await asyncio.sleep(seconds)

    async def body(run):
        call = asyncio.create_task(run.step("quote", quote, returns=str))
        await asyncio.create_task(asyncio.sleep(seconds))
        await asyncio.create_task(wait())
        price = call.result() if call.done() else "list price"
        call.cancel()
        await run.sleep("end", HOUR)
        return price

    return body


async def order_of_race():
    async with probing() as probe:
        assert isinstance(await probe.advance(racing(SHORT, Held("quote"))), Sleeping)
        records = await probe.inner.load(probe.workflow)
    return {key: value for key, value in records.items() if key.startswith(ORDER)}


async def test_timers_have_the_same_names(switch_on):
    """RUN-LOOP-WRAPPED: so a tool can be switched on and off while workflows wait."""
    plain = await order_of_race()
    switch_on()
    assert "sleep in a task/sleep#1" in str(plain)
    assert await order_of_race() == plain


@pytest.mark.parametrize(
    ("tool", "first", "second"),
    [
        ("blocks", "sleep in monitored/sleep#1", "sleep in wait/wait#1"),
        ("twice", "sleep in timed/sleep#1", "sleep in wait/wait#1"),
        ("before the loop", "sleep in monitored/monitored#2", "sleep in wait/monitored#3"),
    ],
)
async def test_timers_that_were_named_after_a_wrapper_fire_again(
    probe, monkeypatch, caplog, tool, first, second
):
    """RUN-LOOP-WRAPPED: at their positions, and without the wait."""
    names = {"sleep in a task/sleep#1": first, "sleep in wait/wait#1": second}
    for key, value in (await order_of_race()).items():
        await probe.supply_now(key, renamed(value, names))
    TOOLS[tool](monkeypatch)
    quick = Effect("quote")
    brief = timedelta(seconds=1)
    assert isinstance(await probe.advance(racing(NEVER, quick), alive=brief), Sleeping)
    probe.clock.advance(HOUR)
    assert await probe.advance(racing(NEVER, quick), alive=brief) == Completed("list price")
    assert (quick.runs, caplog.messages) == (0, [])


def renamed(value, names):
    if isinstance(value, dict):
        return {key: renamed(one, names) for key, one in value.items()}
    if isinstance(value, list):
        return [renamed(one, names) for one in value]
    return names.get(value, value)


async def passes_of_a_long_workflow():
    passes = []

    async def body(run):
        passes.append(None)
        for number in range(60):
            await run.step(f"work {number}", Effect(1), returns=int)
            await run.sleep(f"rest {number}", timedelta(seconds=1))

    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "w/1")
    async with Worker(store).running(body):
        while await result(store, "w/1") is None:
            clock.advance(timedelta(seconds=0.1))
            for _ in range(20):
                await asyncio.sleep(0)
    return len(passes)


async def test_a_waiting_workflow_is_cached(switch_on):
    """RUN-LOOP-WRAPPED"""
    switch_on()
    assert await passes_of_a_long_workflow() < 30


async def test_a_failed_background_step_holds_nothing_back(switch_on):
    """RUN-LOOP-WRAPPED: the wrapper's `except` is no sign to the other branches."""
    notify, notified_before = Effect(ConnectionError("down")), []

    async def ship() -> None:
        notified_before.append(notify.runs)

    async def body(run):
        notifying = asyncio.create_task(run.step("notify", notify, returns=str))
        await run.step("pack", Effect(1), returns=int)
        await run.step("label", Effect(1), returns=int)
        await run.step("ship", ship)
        with pytest.raises(ConnectionError):
            await notifying
        return "shipped"

    switch_on()
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "w/1")
    for _ in range(3):
        await Worker(store, retry=Retry(attempts=3)).settle(body)
        clock.advance(HOUR)
    assert await result(store, "w/1") == Finished("shipped")
    assert notified_before == [1]


@pytest.mark.filterwarnings("ignore:coroutine 'timed' was never")  # one wrapper inside another
async def test_a_call_whose_task_is_cancelled_before_it_begins_was_not_forgotten(probe, switch_on):
    """RUN-LOOP-WRAPPED: a wrapper that never begins does not close what it wraps."""

    async def body(run):
        reminder = asyncio.create_task(run.sleep("reminder", HOUR))
        reminder.cancel()
        await asyncio.wait([reminder])
        return "done"

    switch_on()
    assert await probe.advance(body) == Completed("done")
