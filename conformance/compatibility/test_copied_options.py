"""The options of schedules and children outlast a copy, under a codec."""

from base64 import b64decode, b64encode
from datetime import UTC, datetime, timedelta

import pytest

import durable_core
from conformance.compatibility import dumps
from conformance.scenarios.copying.support import copy
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished, JsonCodec, StepFailed, keys
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, Worker, delete, result, workflows
from durable_flow.runtime.history.starts import start_note
from durable_flow.schedule import schedule, trigger

pytestmark = pytest.mark.slow

DAY = timedelta(days=1)
DECADE = 3650 * DAY
OPTIONS = {"queue": "checks", "tags": {"site": "7"}, "deadline": DAY}
SITES = list(range(51))  # so many go to groups


class OpaqueCodec:
    """Stores nothing that can be read as JSON."""

    def encode(self, value):
        return b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(b64decode(encoded).decode())


async def probe(run: Run) -> object:
    await run.now("began")  # where a cancellation arrives
    return await run.input(object)


@workflow
def survey(run: BlockingRun) -> list[int]:
    return run.children("probe", "probe", SITES, returns=int, at_once=len(SITES), **OPTIONS)


@workflow
def too_late(run: BlockingRun) -> str:
    options = OPTIONS | {"deadline": datetime(2020, 1, 1, tzinfo=UTC)}
    try:
        return run.child("probe", "probe/late", "in time", returns=str, **options)
    except StepFailed as failed:
        return failed.kind


def opened(url, queue="default"):
    return durable_core.open(url, queue=queue, codec=OpaqueCodec())


@pytest.fixture
def url(request):
    with or_say_so(dumps.empty(request.param)) as url:
        yield url


async def new_worker(url, queue):
    async with opened(url, queue) as store:
        for one in await workflows(store):
            if one.attempt and not one.other_queue:  # as after the backoff
                await store.scheduler.make_due(one.workflow)
        await Worker(store).settle([probe] if queue == "checks" else [survey, too_late])


async def start_only_the_groups(store):
    worker = Worker(store, limit=1)

    async def last_pass(run):
        worker.drain()
        return await survey(run)

    await survey.start(store, 1)
    await worker.run({"survey": last_pass})
    assert await workflows(store, prefix=keys.GROUP)


async def check_options(store, run):
    """A finished run shows no queue, but only the workers of `checks` have run probes."""
    assert await store.tags_of(run) == OPTIONS["tags"]
    assert start_note(await store.checkpointer.load(run)).deadline == DAY


async def check_survey(store):
    assert await survey.result(store, 1) == Finished(SITES)
    children = await workflows(store, prefix="probe/")
    assert len(children) >= len(SITES)
    for child in children:
        await check_options(store, child.workflow)


@pytest.mark.parametrize("url", ["sqlite", "redis"], indirect=True)
async def test_a_copy_has_the_options(url):
    async with opened(url) as store:
        await start_only_the_groups(store)
        await too_late.start(store, 1, queue="front")
        await new_worker(url, "front")
        await schedule(store, "probe", every=DECADE, input="shop", **OPTIONS)
    with or_say_so(dumps.empty("postgres")) as new:
        await copy(url, new)
        async with opened(new) as store:
            run = await trigger(store, "probe")
            for queue in "default", "checks", "default", "front":
                await new_worker(new, queue)
            assert await result(store, run) == Finished("shop")
            assert await too_late.result(store, 1) == Finished("Cancelled")
            assert await store.tags_of("probe/late") == OPTIONS["tags"]
            await delete(store, "probe/late")
            await check_survey(store)
