"""A history in which release 0.5 has repeated a wait."""

import asyncio
from contextlib import suppress

import pytest
from declined_cards import card, decline, succeed
from timed_world import race

from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, signal, start
from durable_flow.runtime._engine.waits.later_waits import LaterWaits


async def dunning(run, _errors):
    for number in range(3):
        with suppress(ConnectionError):
            await run.step(f"charge {number}", decline)
        if await card(run):
            return True
    await run.step("suspend", succeed)
    return False


async def beside_a_rival(run, _errors):
    """Only the order shows the repetition."""
    return await race(card(run), run.awaiting("stop", bool)) or await race(
        card(run), run.awaiting("stop", bool)
    )


async def retry_loop(run, errors):
    """Only the result of a step that the replay has reached shows the repetition."""

    async def ship() -> None:
        if errors:
            raise errors.pop()

    while True:
        has_card = await card(run)
        try:
            await run.step("ship", ship)
        except ConnectionError:
            await run.step("report", succeed)
        else:
            return has_card


async def wait_then_step(run, _errors):
    """The first repetition is directly before the last step."""
    await card(run)
    with suppress(TimeoutError):
        await asyncio.wait_for(run.awaiting("stop", bool), 0)
    has_card = await card(run)
    await run.step("note", succeed)
    return has_card


@pytest.mark.parametrize("loop", [dunning, beside_a_rival, retry_loop, wait_then_step])
async def test_what_a_history_has_repeated_is_repeated(monkeypatch, loop):
    """RUN-AWAIT-REPEATED: and the next wait is a new one, on every pass."""
    errors = [ConnectionError()]

    async def body(run):
        before = await loop(run, errors)
        await run.awaiting("deployed", bool)
        with suppress(ConnectionError):
            await run.step("charge", decline)
        after = await card(run)
        await run.awaiting("closed", bool)
        return [before, after]

    store = MemoryDurable()
    await start(store, "w")
    with monkeypatch.context() as as_in_0_5:
        as_in_0_5.setattr(LaterWaits, "_is_repeated", lambda *_: True)
        await Worker(store).settle({"w": body})
    for key in ("card", "deployed", "closed"):
        await signal(store, "w", key, True)
        await Worker(store).settle({"w": body})
    assert await result(store, "w") == Finished([False, True])
