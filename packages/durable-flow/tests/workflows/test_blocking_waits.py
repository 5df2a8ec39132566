"""A plain workflow function waits for one signal twice."""

import pytest
from timed_world import CACHES, W, World, in_virtual_time, seconds, take, until

from durable_conformance.testing import replay
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import signal


@workflow(name="w")
def reminding(run: BlockingRun) -> int | None:
    """Waits from 0 to 10, and from 15 to 25."""
    for number in range(2):
        if run.awaiting("ok", bool, timeout=seconds(10), default=False):
            return number
        run.step(f"remind {number}", take, 5)
    return None


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize(("moment", "number"), [(5, 0), (12, 1), (20, 1), (27, None)])
@in_virtual_time
async def test_it_waits_for_a_signal_again(monkeypatch, moment, number, cache):
    """RUN-AWAIT-AGAIN: the signal comes in each wait, and during each reminder."""
    world = World(monkeypatch)
    async with world.working(reminding, cache=cache) as store:
        await until(moment)
        await signal(store, W, "ok", True)
        assert await world.result() == Finished(number)
    assert await replay(store, W, reminding)
