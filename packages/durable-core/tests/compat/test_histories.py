"""Histories that were migrated from data format 1: their mark, their names and their unknown waits."""

import pickle
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Worker, answer, keys, start
from durable_core.codec import Coding
from durable_core.errors import NotAsked, NotParsed
from durable_flow.fork import fork


async def migrated(records, workflow="w"):
    store = MemoryDurable()
    for key, value in {"input": None, **records, keys.FORMAT: 1}.items():
        await store.checkpointer.supply(workflow, key, value)
    return store


async def ended(store, body, workflow="w"):
    await store.scheduler.make_due(workflow)
    await Worker(store).settle(body)
    return await store.result(workflow)


async def new() -> str:
    return "new"


class Pickle:
    encode, decode = staticmethod(pickle.dumps), staticmethod(pickle.loads)


def test_the_mark_is_readable_under_any_codec():
    coding = Coding(Pickle(), str, bytes)
    assert coding.decode_all("w", {"a": pickle.dumps("x"), keys.FORMAT: "1"}) == {"a": "x", keys.FORMAT: 1}
    with pytest.raises(NotParsed):
        coding.decode("w", "a", "1")


@pytest.mark.parametrize("word", ["read", "sleep", "clock", "cancel", "cancelled", "parent", "began", "ended"])
async def test_a_name_that_became_reserved_is_replayed_and_recorded(word):
    store = await migrated({f"{word}:1": "old"})

    async def body(run):
        run.idempotency_key(f"{word}:2")
        return [await run.step(f"{word}:1", new), await run.step(f"{word}:2", new)]

    assert await ended(store, body) == Finished(["old", "new"])
    await start(store, "fresh")
    assert "is reserved" in (await ended(store, body, "fresh")).reason


async def test_a_step_named_like_a_child_is_no_child():
    store = await migrated({"child:1": "bystander"})
    await store.checkpointer.supply("bystander", "input", None)
    assert await ended(store, lambda run: run.step("child:1", new)) == Finished("bystander")
    assert await store.checkpointer.load("bystander") == {"input": None}


@pytest.mark.parametrize("name", ["child:2", "again:1:x", "life:x", "cancel:", "failed:x", "inbox:x"])
async def test_a_name_that_the_engine_would_misread_stays_refused(name):
    assert "is reserved" in (await ended(await migrated({}), lambda run: run.step(name, new))).reason


@pytest.mark.parametrize("order", [1, -1])
async def test_a_step_and_a_read_never_share_a_record(order):
    async def body(run):
        for call in [lambda: run.step("clock:x", new), lambda: run.now("x")][::order]:
            await call()

    assert "'clock:x' of workflow 'w' is reserved" in (await ended(await migrated({}), body)).reason


async def test_an_answer_is_taken_until_a_pass_has_said_what_it_waits_for():
    store = await migrated({})

    async def body(run):
        return [await run.awaiting("first", str), await run.awaiting("second", str)]

    assert (await answer(store, "w", "first", "yes")).first
    await Worker(store).settle(body)
    with pytest.raises(NotAsked):
        await answer(store, "w", "third", "yes")
    await store.checkpointer.supply("fresh", "input", None)
    with pytest.raises(NotAsked):
        await answer(store, "fresh", "first", "yes")


@pytest.mark.parametrize("before", ["old step", "new step"])
async def test_a_fork_does_not_sleep_again(before):
    store = await migrated({"nap": "2000-01-01T00:00:00+00:00", "old step": "old"})
    await store.checkpointer.supply("w", "new step", "old")

    async def body(run):
        await run.sleep("nap", timedelta(days=1))
        return await run.step(before, new)

    await fork(store, "w", "copy", before=before)
    assert await ended(store, body, "copy") == Finished("new")
