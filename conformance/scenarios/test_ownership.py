"""A workflow's values, children, requests, patches and tags, in each form."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

from conformance.scenarios.rotation import in_memory_and_on
from durable_core import Finished, NoReply, NotAsked
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.fork import fork
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    WorkflowCache,
    answer,
    ask,
    delete,
    result,
    send,
    signal,
    start,
    status,
)

PATIENCE = timedelta(minutes=1)


async def waits_for(durable, name, key):
    async with asyncio.timeout(PATIENCE.total_seconds()):
        while True:
            listed = await status(durable, name)
            if listed is not None and key in [wait.key for wait in listed.waiting]:
                return
            await asyncio.sleep(0.01)


@pytest.fixture(params=["replayed", "cached", "def"])
def form(request):
    return request.param


def running(durable, form, function, plain, **others):
    cache = None if form == "replayed" else WorkflowCache(min_records=0)
    body = workflow(plain) if form == "def" else function
    return Worker(durable, cache=cache).running({"w": body, **others})


@in_memory_and_on("sqlite")
async def test_changed_values_are_read_again_as_they_came(durable, form):
    """RUN-OWN-COPY: a message, and a signal that `Again` must not keep."""

    async def function(run: Run):
        if seen := await run.input(list):
            return [*seen, await run.awaiting("event", dict, timeout=moment, default={})]
        (await run.receive("first", dict, after=None))[0].value["lines"].clear()
        (await run.awaiting("event", dict)).clear()
        return Again([(await run.receive("second", dict, after=None))[0].value])

    def plain(run: BlockingRun, seen: list):
        if seen:
            return [*seen, run.awaiting("event", dict, timeout=moment, default={})]
        run.receive("first", dict, after=None)[0].value["lines"].clear()
        run.awaiting("event", dict).clear()
        return Again([run.receive("second", dict, after=None)[0].value])

    moment = timedelta(microseconds=1)
    await start(durable, "w/1", [])
    async with running(durable, form, function, plain):
        await waits_for(durable, "w/1", "first")
        await send(durable, "w/1", {"lines": [1]})
        await waits_for(durable, "w/1", "event")
        await signal(durable, "w/1", "event", {"type": "paid"}, once="event")
        assert await result(durable, "w/1", wait=PATIENCE) == Finished([{"lines": [1]}, {}])


@in_memory_and_on("redis")
async def test_an_actor_refuses_drops_and_serves_requests(durable, form):
    """RUN-ASK-REFUSED, RUN-ASK-DROPPED: each caller learns which it was."""

    async def function(run: Run):
        total = await run.input(int)
        (request,) = await run.receive("request", int, after=None, limit=1)
        if request.value:
            await run.reply(request, total + request.value)
        return Again(total + request.value)

    def plain(run: BlockingRun, total: int):
        (request,) = run.receive("request", int, after=None, limit=1)
        if request.value:
            run.reply(request, total + request.value)
        return Again(total + request.value)

    async with running(durable, form, function, plain):
        for request, error in [("ten", NotAsked), ([], NotAsked), (0, NoReply)] * 2:
            with pytest.raises(error):
                await ask(durable, "w/1", request, start=5, once=repr(request), timeout=PATIENCE)
        assert await ask(durable, "w/1", 1, timeout=PATIENCE) == 6


async def leaf(run: Run):
    await run.awaiting("never", bool)


async def lose_child(run: Run):
    child = asyncio.ensure_future(run.child("child", "leaf/1", returns=object))
    await run.awaiting("stop", bool)
    child.cancel()


@pytest.mark.parametrize("ending", ["again", "delete"])
@in_memory_and_on("redis")
async def test_a_child_ends_with_its_parent(durable, form, ending):
    """RUN-CHILD-ORPHAN: after it has lost a race, and while the parent waits for it."""

    async def function(run: Run):
        if await run.input(bool):
            await lose_child(run)
            return Again(False)

    def plain(run: BlockingRun, is_first: bool):
        if is_first:
            run.call(lose_child)
            return Again(False)

    await start(durable, "w/1", True)
    async with running(durable, form, function, plain, leaf=leaf):
        await waits_for(durable, "leaf/1", "never")
        await waits_for(durable, "w/1", "stop")
        await (
            answer(durable, "w/1", "stop", True) if ending == "again" else delete(durable, "w/1")
        )
        assert (await result(durable, "leaf/1", wait=PATIENCE)).cancelled


async def test_a_child_that_is_cancelled_while_it_starts_ends(durable):
    """RUN-CHILD-ORPHAN: its sibling fails a little later each time."""

    async def decline(delay: float) -> None:
        await asyncio.sleep(delay)
        raise PermissionError

    async def order(run: Run):
        delay = await run.input(float)
        with suppress(ExceptionGroup):
            async with asyncio.TaskGroup() as group:
                group.create_task(run.child("ship", f"leaf/{run.workflow}", returns=object))
                group.create_task(run.step("fraud", decline, delay, failures=(PermissionError,)))

    async with Worker(durable).running([order, leaf]):
        for number in range(8):
            await start(durable, f"order/{number}", number / 1000)
            assert await result(durable, f"order/{number}", wait=PATIENCE) == Finished(None)
            if await durable.checkpointer.load(f"leaf/order/{number}"):
                assert (await result(durable, f"leaf/order/{number}", wait=PATIENCE)).cancelled


@in_memory_and_on("postgres")
async def test_a_fork_has_the_tags_and_the_read_answers_of_its_fork_point(durable, form):
    """RUN-PATCHED, RUN-FORK-OPTIONS: the patch is deployed after the source has finished."""

    async def function(run: Run):
        await run.tag("asked", {"stage": "asked"})
        await run.awaiting("approved", bool)
        await run.awaiting("receipt", bool)
        await run.tag("paid", {"stage": "paid", "customer": None})

    def plain(run: BlockingRun):
        run.tag("asked", {"stage": "asked"})
        run.awaiting("approved", bool)
        run.awaiting("receipt", bool)
        run.tag("paid", {"stage": "paid", "customer": None})

    async def patched(run: Run):
        await run.tag("asked", {"stage": "asked"})
        return await run.patched("manager first")

    await start(durable, "w/1", tags={"customer": 7})
    async with running(durable, form, function, plain):
        for key in ("approved", "receipt"):
            await waits_for(durable, "w/1", key)
            await answer(durable, "w/1", key, True)
        assert await result(durable, "w/1", wait=PATIENCE) == Finished(None)
    await fork(durable, "w/1", "w/2", before="receipt")
    assert await durable.tags_of("w/2") == {"customer": "7", "stage": "asked"}
    async with Worker(durable).running(patched):
        assert await result(durable, "w/2", wait=PATIENCE) == Finished(False)
