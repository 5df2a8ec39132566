"""The note hook, as a library uses it: through public names alone."""

import asyncio
from contextlib import suppress

import pytest

from durable_conformance.testing import MemoryDurable, crash_everywhere
from durable_core import Cancelled, Failed, Finished
from durable_core.errors import NotEncodable
from durable_flow.runtime import Again, Worker, cancel, result, send, signal, start
from durable_flow.runtime.run.current import hooks_of
from probe import Effect, Held

MARKER = "life:library:marker"


@pytest.fixture
async def store():
    store = MemoryDurable()
    await start(store, "w/1", 0)
    return store


async def settle(store, body):
    await Worker(store).settle({"w": body})
    return await result(store, "w/1")


async def test_the_first_value_of_a_marker_stays_in_a_replay(store):
    passes = []

    async def body(run):
        notes = hooks_of(run).notes
        passes.append(MARKER in notes)
        await notes.note(MARKER, len(passes))
        await run.awaiting("go", bool)
        return notes[MARKER]

    await settle(store, body)
    await signal(store, "w/1", "go", True)
    assert await settle(store, body) == Finished(1)
    assert passes == [False, True]


async def test_a_marker_outlasts_a_crash_of_its_step(probe):
    work = Held(None)

    async def body(run):
        notes = hooks_of(run).notes

        async def upload() -> str:
            if MARKER in notes:
                return f"resumed {notes[MARKER]}"
            await notes.note(MARKER, "session")
            await work()
            return "whole"

        return await run.step("upload", upload)

    crashing = asyncio.create_task(probe.advance(body))
    await work.began.wait()
    crashing.cancel()
    with suppress(asyncio.CancelledError):
        await crashing
    assert (await probe.advance(body)).value == "resumed session"


async def test_a_marker_is_no_call_that_a_replay_misses():
    async def body(run):
        await run.step("first", Effect(None))
        await hooks_of(run).notes.note(MARKER, "marked")
        return await run.step("second", Effect("!"), returns=str)

    assert (await crash_everywhere(body)).value == "!"


async def test_the_cleanup_of_a_cancelled_workflow_reads_and_writes_markers(store):
    async def body(run):
        notes = hooks_of(run).notes

        async def release() -> None:
            await notes.note(f"{MARKER}:released", notes[MARKER])

        await run.step("reserve", notes.note, MARKER, "seat 7")
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.step("release", release)
            raise

    await settle(store, body)
    await cancel(store, "w/1", "stop")
    assert await settle(store, body) == Failed("stop", cancelled=True)
    assert (await store.checkpointer.load("w/1"))[f"{MARKER}:released"] == "seat 7"


async def test_the_next_iteration_has_no_marker_and_another_life(store):
    async def body(run):
        notes = hooks_of(run).notes
        if await run.input(int) == 0:
            await run.step("mark", notes.note, MARKER, notes.life)
            return Again(1)
        return [notes.get(MARKER, "none"), notes.life is not None]

    assert await settle(store, body) == Finished(["none", True])


async def test_a_refresh_brings_the_messages_that_have_come_since(store):
    async def body(run):
        notes = hooks_of(run).notes

        async def count_messages() -> list[int]:
            before = len(notes.entries(None))
            await send(store, notes.workflow, "hello")
            await notes.refresh()
            return [before, len(notes.entries(None))]

        return await run.step("count", count_messages)

    assert await settle(store, body) == Finished([0, 1])


async def test_each_access_returns_a_copy(store):
    async def body(run):
        notes = hooks_of(run).notes
        await run.step("mark", notes.note, MARKER, ["kept"])
        notes[MARKER].clear()
        notes.get(MARKER).clear()
        return notes[MARKER]

    assert await settle(store, body) == Finished(["kept"])


async def test_a_value_can_be_checked_before_it_is_written(store):
    async def body(run):
        notes = hooks_of(run).notes
        with pytest.raises(NotEncodable, match=MARKER):
            notes.as_stored(MARKER, object())
        return notes.as_stored(MARKER, (1, 2)) == [1, 2]

    assert await settle(store, body) == Finished(True)
