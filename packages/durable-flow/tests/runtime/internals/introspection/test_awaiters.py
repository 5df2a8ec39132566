"""The search for the tasks that may await a task."""

import asyncio

import pytest

from durable_flow.runtime._introspection.awaiters import possible_awaiters


@pytest.mark.parametrize("around", [asyncio.gather, asyncio.shield])
async def test_a_task_that_awaits_the_gather_of_another_is_found(around):
    """A saga would otherwise refuse a step that a cleanup in that task waits for."""
    released = asyncio.Event()
    inner = asyncio.create_task(released.wait())
    outer = around(inner)

    async def await_outer():
        await outer

    awaiter = asyncio.create_task(await_outer())
    await asyncio.sleep(0)
    found = possible_awaiters(inner)
    released.set()
    await awaiter
    assert found == {inner, awaiter}
