"""A history that is decoded in several parts."""

import pytest

import durable_core
from durable_conformance import servers

pytestmark = pytest.mark.slow


async def test_the_parts_of_a_history_keep_their_order(monkeypatch):
    monkeypatch.setattr("durable_redis._checkpointer._DECODED_AT_ONCE", 2)
    records = [(f"step {number}", number) for number in range(5)]
    with servers.redis() as server:
        async with durable_core.open(server.url) as store:
            for key, value in records:
                await store.checkpointer.supply("w", key, value)
            assert list((await store.checkpointer.load("w")).items()) == records
            assert await store.checkpointer.load("w", skip=5) == {}
