"""Equal values are a tie, whatever their encodings."""

import os
from dataclasses import replace

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import Finished, JsonCodec, open
from durable_core.codec import first_by_value
from durable_core.contract import Recorded
from durable_flow.runtime import Worker, answer, result, start


class WithNonce:
    """Gives another encoding each time, as a codec that encrypts does."""

    def encode(self, value):
        return os.urandom(12) + JsonCodec().encode(value).encode()

    def decode(self, encoded):
        return JsonCodec().decode(encoded[12:].decode())


@pytest.fixture
def comparing_encodings(monkeypatch):
    """Makes the memory store one that compares only encodings."""
    recorded = MemoryCheckpointer.recorded

    def by_encoding(self, workflow, key, answer, *holder, **written):
        return replace(
            recorded(self, workflow, key, answer, *holder, **written), first=answer.first
        )

    monkeypatch.setattr(MemoryCheckpointer, "recorded", by_encoding)


VALUES = [
    {"a": 1, "b": {"x": 1, "y": 2}},
    {"b": {"y": 2, "x": 1}, "a": 1},
    {"a": True, "b": {"x": 1, "y": 2}},
]


@pytest.mark.parametrize("codec", [None, WithNonce()], ids=["json", "nonce"])
async def test_a_store_decides_first_by_value(codec, tmp_path):
    """CKP-RECORD-FIRST"""
    async with open(f"sqlite:///{tmp_path}/test.db", codec=codec) as file:
        for store in (file, MemoryDurable(codec=codec)):
            assert [(await store.arrive("w", "k", value)).first for value in VALUES] == [
                True,
                True,
                False,
            ]


@pytest.mark.usefixtures("comparing_encodings")
@pytest.mark.parametrize("codec", [None, WithNonce()], ids=["json", "nonce"])
async def test_the_client_decides_first_by_value_on_a_store_that_compares_encodings(codec):
    """RUN-START, RUN-ANSWER"""
    store = MemoryDurable(codec=codec)

    async def body(run):
        await run.awaiting("k", dict)

    assert [(await start(store, "w", value)).first for value in VALUES] == [True, True, False]
    await Worker(store).settle(body)
    assert [(await answer(store, "w", "k", value)).first for value in VALUES] == [True, True, False]
    assert not (await store.arrive("w", "k", VALUES[1])).first


@pytest.mark.usefixtures("comparing_encodings")
async def test_a_parent_that_starts_its_child_again_goes_on():
    """RUN-CHILD: its worker had died after it started the child, and before it recorded that."""
    store = MemoryDurable(codec=WithNonce())

    async def body(run):
        return (
            "shipped"
            if run.workflow == "ship"
            else await run.child("call", "ship", VALUES[1], returns=str)
        )

    await store.checkpointer.supply("ship", "parent:", ["order", "call"])
    await store.checkpointer.supply("ship", "input", VALUES[0])
    await start(store, "order")
    await Worker(store).settle(body)
    assert await result(store, "order") == Finished("shipped")


def test_a_client_that_shows_no_codec_compares_what_json_lacks_as_it_is():
    assert first_by_value(object(), 1j, Recorded(1j, False)).first
    assert not first_by_value(object(), 2j, Recorded(1j, False)).first
