"""A wrapper's `start_many` may pass each of its starts to `start`."""

import asyncio
from functools import partial

import pytest
from outages import Outage, W

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import start, start_many, status


class Proxy:
    def __init__(self, store=None):
        self.store = store or MemoryDurable()
        self.audit = []

    def __getattr__(self, name):
        return getattr(self.store, name)

    async def arrive(self, workflow, *arguments, **options):
        self.audit.append(workflow)
        return await self.store.arrive(workflow, *arguments, **options)

    async def start_many(self, starts):
        return [await start(self, one.workflow, one.value) for one in starts]


class Gathering(Proxy):
    batches = 0

    async def start_many(self, starts):
        self.batches += 1
        assert self.batches < 10, "tasks have no recursion limit"
        return await asyncio.gather(*(start(self, one.workflow, one.value) for one in starts))


class PassingOptions(Proxy):
    async def start_many(self, starts):
        return [await start(self, one.workflow, one.value, tags=one.tags) for one in starts]


class Exclusive(Proxy):
    is_busy = False

    async def start_many(self, starts):
        assert not self.is_busy, "a lock would wait forever"
        self.is_busy = True
        recorded = await super().start_many(starts)
        self.is_busy = False
        return recorded


class Subclass(MemoryDurable):
    def __init__(self):
        super().__init__()
        self.audit = []

    async def arrive(self, workflow, *arguments, **options):
        self.audit.append(workflow)
        return await super().arrive(workflow, *arguments, **options)

    start_many = Proxy.start_many


@pytest.mark.parametrize("wrapper", [Proxy, Subclass, Gathering, PassingOptions, Exclusive])
async def test_each_start_reaches_arrive_once(wrapper):
    """RUN-START-WRAPPER"""
    store = wrapper()
    await start(store, "w/1")
    await start_many(store, {"w/2": None, "w/3": None})
    assert store.audit == ["w/1", "w/2", "w/3"]
    assert {(await status(store, one)).state for one in store.audit} == {"due"}


async def test_twin_a_repeat_for_the_inner_store_leaves_the_backoff_alone():
    class Forwarding(Proxy):
        async def start_many(self, starts):
            return [await start(self.store, one.workflow, one.value) for one in starts]

    outage = await Outage().begin()
    await outage.repeat(partial(start, Forwarding(outage.store), W), 7)
    assert len(outage.calls) == 1


async def test_twin_stacked_wrappers_of_one_class_each_get_a_batch():
    layers = []

    class Layer(Proxy):
        deliver_or_start = MemoryDurable.deliver_or_start  # a `Starter` for `isinstance` too

        async def start_many(self, starts):
            layers.append(self)
            return await start_many(self.store, {one.workflow: one.value for one in starts})

    outer = Layer(Layer())
    await start_many(outer, {"w/1": None, "w/2": None})
    assert layers == [outer, outer.store]


async def test_twin_an_inherited_start_if_new_does_not_bypass_start_many():
    class Reporting(Proxy):
        async def start_if_new(self, one):
            return await self.store.start_if_new(one)

    class Closed(Reporting):
        async def start_many(self, starts):
            raise PermissionError

    with pytest.raises(PermissionError):
        await start(Closed(), W)
