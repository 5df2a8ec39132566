"""Each entry of `client.workers()` says whether its worker is alive."""

import asyncio
from datetime import timedelta

import pytest

import durable_core
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker

ON_SERVERS = [pytest.param(name, marks=pytest.mark.slow) for name in ("psycopg", "redis")]


@pytest.fixture(params=["pysqlite", *ON_SERVERS])
def url(request, url_for):
    if request.param == "redis":
        return request.getfixturevalue("own_redis").url
    return url_for(request.param)


async def ping(_run: Run) -> None:
    pass


async def test_a_worker_that_has_stopped_stays_in_the_list_and_is_not_active(url):
    async def wait_until_listed(name):
        async with asyncio.timeout(60):
            while name not in await listed():  # noqa: ASYNC110
                await asyncio.sleep(0.01)

    async def listed():
        return {one.worker: one.is_active for one in await asyncio.to_thread(client.workers)}

    with BlockingClient(url) as client:
        async with durable_core.open(url) as store:
            await store.begin(timedelta(0), timedelta(hours=1), worker="without a profile")
            async with Worker(store, name="new").running({"ping": ping}):
                await wait_until_listed("new")
                assert await listed() == {"new": True, "without a profile": True}
            assert await listed() == {"new": False, "without a profile": True}
            assert await asyncio.to_thread(client.workers) == list(await store.workers())
