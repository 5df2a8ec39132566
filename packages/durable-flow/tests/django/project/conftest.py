import asyncio

import pytest

import durable_core
import durable_flow.runtime
from durable_flow.django import store_options, store_url, worker_context


@pytest.fixture
def settle():
    """Runs a worker on the real store until nothing is due."""

    def run(*workflows, limit=50, **options):
        async def work():
            async with durable_core.open(store_url(), **store_options(), **options) as store:
                await durable_flow.runtime.Worker(store, limit=limit).settle(workflows)

        with worker_context():
            asyncio.run(work())

    return run
