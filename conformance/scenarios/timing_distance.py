"""A worker in another region gets the runs that only it can run. `pytest -s` prints how soon."""

import asyncio
import time
from contextlib import AsyncExitStack, ExitStack
from datetime import timedelta

import pytest

import durable_core
import durable_flow
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_flow import Run, Worker, workflow
from durable_split import SplitDurable

ONE_WAY = timedelta(milliseconds=100)
PATIENCE = timedelta(seconds=40)
RUNS = 8


async def ordinary(run: Run) -> None: ...


@workflow(name="refund")
async def refund_v1(run: Run) -> None: ...


@workflow(version=2)
async def refund(run: Run, seconds: int) -> None:
    await run.sleep("wait", timedelta(seconds=seconds))


@pytest.fixture(params=["redis", "postgres", "pgbouncer", "split"])
def server(request):
    with ExitStack() as stack:
        if request.param in ("redis", "split"):
            started = stack.enter_context(servers.redis())
        else:
            started = stack.enter_context(servers.postgres())
        if request.param == "pgbouncer":
            started = stack.enter_context(servers.pgbouncer(started))
        yield request.param, started.url, stack.enter_context(Proxy(started.url))


@pytest.mark.parametrize("near", ["function", "version", "core", "both lack one", "three"])
async def test_a_distant_worker_gets_what_the_near_ones_cannot_run(server, near):
    kind, url, proxy = server
    async with AsyncExitStack() as stack:

        async def opened(url):
            store = await stack.enter_async_context(durable_flow.open(url))
            return SplitDurable(store.checkpointer, store.scheduler) if kind == "split" else store

        client, far = await opened(url), await opened(proxy.url)
        proxy.delay(requests=ONE_WAY, replies=ONE_WAY)
        if near == "version":  # only a run that has begun has a version
            for key in range(RUNS):
                await refund.start(client, key, 5)
            await Worker(client).settle([refund])
        for _ in range(3 if near == "three" else 1):
            engine = durable_core.Worker if near == "core" else Worker
            functions = [refund_v1] if near == "version" else [ordinary]
            await stack.enter_async_context(engine(await opened(url)).running(functions))
        await stack.enter_async_context(Worker(far).running([refund]))
        await asyncio.sleep(2)

        began = time.monotonic()
        if near == "both lack one":
            far.scheduler.give_way(timedelta(seconds=1))  # as if it had left some other workflow
        for key in range(0 if near == "version" else RUNS):
            await refund.start(client, key, 0)
            await asyncio.sleep(0.3)
        results = await asyncio.gather(
            *(refund.result(client, key, wait=PATIENCE) for key in range(RUNS))
        )
        print(f"\n{kind}, {near}: {results.count(None)} left, {time.monotonic() - began:.1f} s")
        assert None not in results
