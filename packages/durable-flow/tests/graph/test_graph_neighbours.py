"""A node that fails restarts the nodes beside it, and the warning fits a graph."""

import asyncio

import pytest
from timed_world import World, in_virtual_time, line_marked, take

from durable_core import Finished
from durable_flow.graph import Node, compute


async def awaits(run, output):
    await compute(run, output)  # awaits


async def gathers(run, output):
    await asyncio.gather(compute(run, output))  # gathers


@pytest.mark.parametrize("work", [awaits, gathers])
@in_virtual_time
async def test_a_failed_node_is_logged_with_its_compute(monkeypatch, caplog, work):
    """RUN-STEP-NEIGHBOURS"""
    outages = [ConnectionError()]

    async def mail() -> None:
        await take(1)
        if outages:
            raise outages.pop()

    async def upload() -> None:
        await take(10)

    output = Node("publish", upload, after=(Node("upload", upload), Node("mail", mail)))
    world = World(monkeypatch, latency=0.01)
    async with world.working(lambda run: work(run, output)):
        assert await world.result() == Finished(None)
    (warning,) = (message for message in caplog.messages if "has interrupted" in message)
    assert f"{line_marked(__file__, work.__name__)} has interrupted step 'upload'" in warning
    assert warning.endswith("or retry inside its function")
