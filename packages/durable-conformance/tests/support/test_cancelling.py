"""A series of cancellations reaches each point of a call, however long the call waits."""

import asyncio
import time
from contextlib import suppress
from functools import partial

import pytest

from durable_conformance._support.cancelling import Cancellation, at_each_turn, cancellations


@pytest.mark.parametrize(
    "reply",
    [partial(asyncio.sleep, 0.01), partial(asyncio.to_thread, time.sleep, 0.01)],
    ids=["timer", "thread"],
)
async def test_it_reaches_the_stores_own_task_before_and_after_a_reply(reply):
    brief = partial(asyncio.sleep, 0)
    reached = set()

    async def request():
        for name, wait in [("before", brief), ("reply", reply), *[("after", brief)] * 8]:
            try:
                await wait()
            except asyncio.CancelledError:
                reached.add(name)
                raise

    for cancellation in at_each_turn():
        await cancellation.interrupt(lambda: asyncio.create_task(request()))
    assert reached == {"before", "reply", "after"}
    assert cancellation.turn < 20


async def test_it_skips_no_turn():
    progress = []

    async def call():
        progress.append(0)
        for _ in range(4):
            await asyncio.sleep(0)
            progress[-1] += 1

    for cancellation in at_each_turn():
        await cancellation.interrupt(call)
    assert set(progress) == {0, 1, 2, 3, 4}


async def test_a_call_that_cleans_up_is_cancelled_once_twice_and_at_every_turn():
    counts = []

    async def stubborn():
        for _ in range(5):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
        counts.append(asyncio.current_task().cancelling())

    for cancellation in cancellations():
        await cancellation.interrupt(stubborn)
    assert counts[:3] == [1, 2, 5]


async def test_the_event_loop_is_left_as_it_was():
    loop = asyncio.get_running_loop()
    call_soon = loop.call_soon
    await Cancellation(turn=0).interrupt(asyncio.Event().wait)
    assert loop.call_soon == call_soon
