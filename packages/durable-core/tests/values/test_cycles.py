"""A list or dict that contains itself is refused, although the codec could store it."""

import asyncio
import pickle
from types import SimpleNamespace

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, NotEncodable
from durable_flow.runtime import Again, Worker, result, send, signal, start


class Pickles:
    def encode(self, value):
        return pickle.dumps(value).hex()

    def decode(self, text):
        return pickle.loads(bytes.fromhex(text))


def tree(*_) -> object:
    root = {}
    root["children"] = [{"parent": root}, {"parent": root}]
    return root


async def returns_it(run):
    return tree()


async def continues_with_it(run):
    return Again(tree())


async def end_of(body):
    store = MemoryDurable(codec=Pickles())
    await start(store, "catalog/1")
    async with asyncio.timeout(30):
        await Worker(store).settle({"catalog": body})
    return await result(store, "catalog/1")


@pytest.mark.parametrize(
    "body",
    [
        lambda run: run.step("load", tree),
        lambda run: run.each("load", tree, [1]),
        lambda run: run.transact("load", tree, object),
        lambda run: run.child("print", "print/1", tree(), returns=object),
        returns_it,
        continues_with_it,
    ],
)
async def test_the_workflow_fails_with_the_reason(body):
    assert "contains itself" in (await end_of(body)).reason


@pytest.mark.parametrize(
    "write",
    [
        lambda store: start(store, "catalog/2", tree()),
        lambda store: send(store, "catalog/1", tree()),
        lambda store: signal(store, "catalog/1", "tree", tree()),
    ],
)
async def test_a_client_gets_the_error(write):
    store = MemoryDurable(codec=Pickles())
    await start(store, "catalog/1")
    with pytest.raises(NotEncodable, match="contains itself"):
        await write(store)


async def test_twin_a_cycle_of_objects_is_stored():
    def load() -> object:
        root = SimpleNamespace(name="shop")
        root.parent = root
        return root

    async def body(run):
        return (await run.step("load", load)).parent.name

    assert await end_of(body) == Finished("shop")
