"""Virtual time does not depend on how busy the machine is."""

import asyncio
import time

import pytest

from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Run, Worker, result, start


@pytest.mark.slow
def test_no_time_passes_while_a_plain_step_runs():
    async def order(run: Run) -> None:
        await run.step("slow", time.sleep, 0.2, returns=type(None))

    async def virtual_seconds() -> float:
        store = MemoryDurable(clock=VirtualClock())
        await start(store, "order/1")
        await Worker(store).settle(order)
        assert await result(store, "order/1") == Finished(None)
        return asyncio.get_running_loop().time()

    with virtual_time(0) as runner:
        assert runner.run(virtual_seconds()) < 1
