"""Histories that were migrated from data format 1: their mark, their names and their unknown
waits.
"""

import pickle
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, keys
from durable_core.codec import Coding
from durable_core.errors import NotAsked, NotParsed, ReservedKey
from durable_flow.fork import fork
from durable_flow.runtime import Worker, answer, cancel, result, signal, start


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
    assert coding.decode_all("w", {"a": pickle.dumps("x"), keys.FORMAT: "1"}) == {
        "a": "x",
        keys.FORMAT: 1,
    }
    with pytest.raises(NotParsed):
        coding.decode("w", "a", "1")


@pytest.mark.parametrize(
    "word",
    [
        "read",
        "sleep",
        "clock",
        "cancel",
        "cancelled",
        "parent",
        "began",
        "ended",
        "child",
        "again",
        "life",
    ],
)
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


@pytest.mark.parametrize("name", ["again:1:x", "life:order:1", "cancel:", "failed:x", "inbox:x"])
async def test_a_name_that_the_engine_would_misread_stays_refused(name):
    assert (
        "is reserved" in (await ended(await migrated({}), lambda run: run.step(name, new))).reason
    )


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


@pytest.mark.parametrize("value", ["bystander", "", None, {"id": 1}])
async def test_a_new_step_named_like_a_child_cancels_nobody(value):
    store = await migrated({})
    await store.checkpointer.supply("bystander", "input", None)

    async def effect() -> object:
        return value

    assert await ended(store, lambda run: run.step("child:1", effect)) == Finished(value)
    assert await store.checkpointer.load("bystander") == {"input": None}


async def test_a_migrated_workflow_cancels_its_real_child():
    store = await migrated({})

    async def body(run):
        return await (
            run.child("help", "helper", returns=str)
            if run.workflow == "w"
            else run.awaiting("never", str)
        )

    await ended(store, body)
    await cancel(store, "w", "why")
    await Worker(store).settle(body)
    assert (
        await result(store, "helper") == await result(store, "w") == Failed("why", cancelled=True)
    )


@pytest.mark.parametrize("name", ["cancel:", "cancelled:", "parent:", "life:"])
async def test_an_old_step_with_a_key_of_the_engine_fails_the_workflow_by_name(name):
    store = await migrated({name: "old"})
    failed = await ended(store, lambda run: run.step(name, new))
    assert f"{name!r} of workflow 'w' is reserved" in failed.reason
    assert keys.OUTCOME not in await store.checkpointer.load("w")


async def test_an_old_result_is_no_cancellation():
    store = await migrated({keys.OUTCOME: {"cancelled:": "three orders"}})
    assert await result(store, "w") == Finished({"cancelled:": "three orders"})


@pytest.mark.parametrize("give", [answer, signal, MemoryDurable.arrive])
async def test_a_client_answers_under_a_name_that_became_reserved(give):
    store = await migrated({})
    assert await ended(store, lambda run: run.awaiting("parent:consent", str)) is None
    await give(store, "w", "parent:consent", "yes")
    assert await ended(store, lambda run: run.awaiting("parent:consent", str)) == Finished("yes")
    await start(store, "fresh")
    for workflow, key in (("fresh", "parent:consent"), ("w", "parent:"), ("w", "failed:x")):
        with pytest.raises(ReservedKey):
            await give(store, workflow, key, "yes")


async def test_a_fork_keeps_a_later_step_with_a_name_that_became_reserved():
    store = await migrated({})
    await store.checkpointer.supply("w", "cancel:order", "old")
    await store.checkpointer.supply("w", "last", "old")

    async def body(run):
        return [await run.step("cancel:order", new), await run.step("last", new)]

    await fork(store, "w", "copy", before="last")
    assert await ended(store, body, "copy") == Finished(["old", "new"])
