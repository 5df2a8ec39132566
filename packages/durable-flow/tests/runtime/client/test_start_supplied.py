"""`start` runs a workflow whose input was supplied by hand."""

import json
from datetime import timedelta
from unittest import mock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.contract import Recorded
from durable_flow.runtime import Worker, start, status

W = "order/1"


class Proxy:
    def __init__(self):
        self.store = MemoryDurable()

    def __getattr__(self, name):
        return getattr(self.store, name)


class Batching(Proxy):
    async def start_many(self, starts):
        return await self.store.start_many(starts)

    async def arrive(self, *_, **__):
        raise AssertionError("a start goes to start_many")


@pytest.mark.parametrize("kind", [MemoryDurable, Proxy, Batching])
@pytest.mark.parametrize("item", ["book", None])
async def test_the_workflow_becomes_due(kind, item):
    store = kind()
    await store.checkpointer.supply(W, "input", "book")
    assert await start(store, W, item) == Recorded("book", first=item == "book")
    assert (await status(store, W)).state == "due"


async def test_twin_a_start_and_its_repeat_read_nothing_and_return_the_stored_form():
    store = MemoryDurable()
    with mock.patch.object(store, "workflows", side_effect=AssertionError):
        for _ in range(2):
            assert await start(store, W, (1, 2)) == Recorded([1, 2], first=True)


async def test_twin_a_repeat_does_not_wake_a_workflow_that_waits_for_a_signal():
    store = MemoryDurable()
    await start(store, W)
    await Worker(store).settle({"order": lambda run: run.awaiting("paid", bool)})
    await start(store, W)
    assert (await status(store, W)).state == "waiting"


async def test_twin_a_repeat_does_not_end_a_delay():
    store = MemoryDurable()
    await start(store, W, delay=timedelta(days=1))
    await start(store, W)
    assert await store.scheduler.next_delivery(timedelta(0)) is None


async def test_twin_a_first_start_calls_the_codec_once():
    encoded = []

    class Codec:
        def encode(self, value):
            encoded.append(value)
            return json.dumps(value)

        def decode(self, text):
            return json.loads(text)

    assert await start(MemoryDurable(codec=Codec()), W, (1, 2)) == Recorded([1, 2], first=True)
    assert encoded.count((1, 2)) == 1
