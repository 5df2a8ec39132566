"""A worker of either engine leaves a workflow without a function to others. [RUN-WORK-UNKNOWN]"""

import asyncio
from datetime import timedelta
from itertools import product

import pytest

import durable_core as core
import durable_flow.runtime as flow
from durable_core import Finished

SECOND = timedelta(seconds=1)
DAY = timedelta(days=1)
ENGINES = {"core": core, "flow": flow}


@pytest.fixture(autouse=True)
async def started(store):
    await core.start(store, "upload/1")


async def upload(run):
    return "done"


async def mail(run): ...


async def listed(store):
    (one,) = await store.workflows(prefix="upload/1")
    return one


async def test_it_is_due_after_a_moment_and_later_after_a_minute(engine, store, clock, caplog):
    worker, delays = engine.Worker(store, retry=core.Retry(attempts=1)), []
    for _ in range(20):
        await worker.settle([mail])
        delays.append((await listed(store)).due - clock.now())
        clock.advance(delays[-1] + SECOND)
    assert delays[0] < SECOND
    assert 30 * SECOND <= delays[-1] <= 60 * SECOND
    assert (await listed(store)).reason.startswith("no function called 'upload' in the worker")
    assert caplog.text.count("no function called 'upload'") == 1


@pytest.mark.parametrize(("first", "second"), list(product(ENGINES, repeat=2)))
async def test_a_new_worker_with_the_function_wakes_it(store, first, second):
    await ENGINES[first].Worker(store).settle([mail])
    async with asyncio.timeout(60), ENGINES[second].Worker(store).running([upload]):
        assert await core.result(store, "upload/1", wait=DAY) == Finished("done")


async def test_the_worker_gives_way_until_it_is_due(engine, store, clock, monkeypatch):
    delays = []
    monkeypatch.setattr(type(store.scheduler), "give_way", delays.append, raising=False)
    await engine.Worker(store).settle([mail])
    assert delays == [(await listed(store)).due - clock.now()]
    clock.advance(DAY)
    await engine.Worker(store).settle([upload])
    assert len(delays) == 1


async def test_the_count_of_crashes_is_kept(engine, store, clock):
    await store.begin(timedelta(0), DAY)
    clock.advance(2 * DAY)
    await engine.Worker(store).settle([mail])
    assert (await listed(store)).lapses == 1


async def test_the_reason_of_an_earlier_failure_stays(engine, store, clock):
    async def fail(run):
        raise ConnectionError("down")

    await engine.Worker(store).settle({"upload": fail})
    clock.advance(DAY)
    await engine.Worker(store).settle([mail])
    assert (await listed(store)).reason == "ConnectionError: down"


async def test_core_keeps_the_count_of_crashes_of_a_workflow_that_needs_flow(store, clock):
    await flow.cancel(store, "upload/1")
    await store.begin(timedelta(0), DAY)
    clock.advance(2 * DAY)
    await core.Worker(store).settle([upload])
    assert (await listed(store)).lapses == 1
