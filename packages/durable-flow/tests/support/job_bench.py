"""A blocking client on a store in memory, with a manual clock, for the tests of jobs."""

import asyncio
from contextlib import nullcontext

import pytest

from durable_conformance.memory import Memory, MemoryDurable
from durable_conformance.testing import ManualClock
from durable_flow._bridge.store_thread import StoreThread, refuse_event_loop
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import eager
from durable_flow.jobs._cron import apply_crons
from durable_flow.runtime import Worker


class Bench(BlockingClient):
    def __init__(self, **options):
        super().__init__("memory://", **options)
        self.clock = ManualClock()
        self._memory = Memory(self.clock)
        self._thread = _InMemory(self)
        self.is_eager = False

    def store(self, queue="default", **options):
        return MemoryDurable(memory=self._memory, queue=queue, **options)

    def declare(self, function=None, /, **options):
        """Is `job` for a function inside a test."""
        if function is None:
            return lambda function: self.declare(function, **options)
        return self.job(function, **{"name": function.__name__, **options})

    def settle(self, *jobs, queue="default", after=None):
        async def work():
            await Worker(self.store(queue)).settle(jobs)

        if after is not None:
            self.clock.advance(after)
        if not self.is_eager:
            asyncio.run(work())

    def start_worker(self, *jobs, queue="default"):
        """Does what the worker command does, and returns a function for the worker's next check."""
        workflows = [job.workflow for job in jobs]
        declared = asyncio.run(apply_crons(self.store(queue), workflows, queue))
        self.settle(*jobs, queue=queue)

        def check():
            for one in declared:
                asyncio.run(one.mend())

        return check


class _InMemory(StoreThread):
    def __init__(self, bench):
        super().__init__("memory://", {})
        self._bench = bench

    def call(self, function, **_):
        async def call():
            return await function(self._bench.store())

        refuse_event_loop()
        return asyncio.run(call())


@pytest.fixture
def bench():
    return Bench()


@pytest.fixture(params=["worker", "eager"])
def either(request, bench):
    """For what has to be the same in eager mode."""
    bench.is_eager = request.param == "eager"
    with eager() if bench.is_eager else nullcontext():
        yield bench
