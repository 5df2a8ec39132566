"""`status` uses a store's `look_up`, unless that would bypass the application's `workflows`."""

from functools import wraps
from unittest.mock import AsyncMock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.history.sealing import reveals
from durable_flow.runtime import signal, start, status


class Sharded(MemoryDurable):
    async def workflows(self, **_):
        raise AssertionError("this asks every shard")

    async def look_up(self, workflow):
        return await self.locate(workflow)


class Forwarding:
    def __init__(self, store):
        self.store = store

    def __getattr__(self, name):
        return getattr(self.store, name)


@pytest.mark.parametrize("make", [Sharded, lambda: Forwarding(Sharded())])
async def test_a_call_for_one_workflow_lists_nothing(make):
    """CAT-LOOKUP"""
    store = make()
    await start(store, "order/1")
    await signal(store, "order/1", "paid", True)
    assert (await status(store, "order/1")).state == "due"
    assert await status(store, "order/2") is None


async def hides_all(_self, **_):
    return []


class Subclass(Sharded):
    workflows = hides_all


class Wrapper(Forwarding):
    workflows = hides_all


def patched():
    store = Sharded()
    store.workflows = AsyncMock(return_value=[])
    return store


@pytest.mark.parametrize("make", [Subclass, lambda: Wrapper(Sharded()), patched])
async def test_twin_status_shows_what_a_replaced_workflows_lists(make):
    store = make()
    await start(store, "order/1")
    assert await status(store, "order/1") is None


@pytest.mark.parametrize("is_revealing", [False, True])
async def test_twin_status_shows_what_a_class_of_another_package_lists(is_revealing):
    class Patched(MemoryDurable):
        look_up = MemoryDurable.locate

        async def workflows(self, **_):
            return []

    if is_revealing:
        reveals(Patched)
    else:
        wraps(MemoryDurable.workflows)(Patched.workflows)
    store = Patched()
    await start(store, "order/1")
    assert await status(store, "order/1") is None
