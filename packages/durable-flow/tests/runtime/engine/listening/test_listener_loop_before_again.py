"""A listener loop collects messages, and one comes during the last step before `Again`."""

import asyncio
from itertools import count

import pytest
from combining import in_turn
from timed_world import CACHES, W, World, in_virtual_time, line_marked, seconds, take, until

from durable_core import Finished
from durable_flow.runtime import Again, send


def warnings_in(caplog):
    return [line for line in caplog.messages if "one bare function" not in line]


async def nothing(run, name):
    pass


async def read_clock(run, name):
    await run.now(name)


async def pause(run, name):
    await run.sleep(name, seconds(1))


async def take_step(run, name):
    await run.step(name, take, 0)


async def wait_for_signal(run, name):
    await run.awaiting("flush", int, timeout=seconds(1), default=0)


async def look_into_inbox(run, name):
    await run.pending(name, int, after=None, limit=1)


async def find_nothing_new(run, name):
    *_, last = await run.pending("all", int, after=None)
    await run.pending(name, int, after=last.key)


async def meter(monkeypatch, *, between=nothing, then=nothing, cache=None):
    """Runs an iteration whose step lasts nine seconds, and sends two messages meanwhile."""
    world = World(monkeypatch)

    async def listen(run):
        last = None
        for number in count():
            messages = await run.receive(f"read {number}", int, after=last)  # listen
            last = messages[-1].key
            await between(run, f"between {number}")

    async def body(run):
        if await run.input(bool | None):
            return "next"
        listener = asyncio.create_task(listen(run))
        await run.step("store", take, 9)
        await then(run, "then")
        listener.cancel()
        return Again(True)

    async with world.working(body, cache=cache) as store:
        for moment in (1, 4):
            await until(moment)
            await send(store, W, moment)
        assert await world.result() == Finished("next")


@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("between", [nothing, read_clock, pause]),
)
@in_virtual_time
async def test_a_message_that_a_listener_loop_takes_during_the_last_step_is_logged(
    monkeypatch, caplog, between, cache
):
    """RUN-SIGNAL-LISTENER"""
    await meter(monkeypatch, between=between, cache=cache)
    (warning,) = warnings_in(caplog)
    assert "ended during the last step before Again" in warning
    assert line_marked(__file__, "listen") in warning


@pytest.mark.parametrize(
    ("between", "then"),
    [
        (take_step, nothing),
        *((nothing, one) for one in [take_step, pause, read_clock, wait_for_signal]),
        *((nothing, one) for one in [look_into_inbox, find_nothing_new]),
    ],
)
@in_virtual_time
async def test_twin_a_message_that_a_later_call_may_handle_is_not_logged(
    monkeypatch, caplog, between, then
):
    """RUN-SIGNAL-LISTENER"""
    await meter(monkeypatch, between=between, then=then)
    assert not warnings_in(caplog)
