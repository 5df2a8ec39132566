"""Entities with `steps=False` on a server that fills up."""

import asyncio
import logging
from datetime import timedelta

import pytest

import durable_redis
from durable_flow import CurrentRequest, Worker, entity

KEYS, EDITS = 20, 20
TEXT = "x" * 50_000
BATCH = 2 * EDITS * len(TEXT)  # each request holds the state twice

pytestmark = pytest.mark.slow


@entity(steps=False)
def document(request: CurrentRequest, edit: int, state: dict[str, str]) -> None:
    state["text"] = TEXT
    state["edits"] = f"{state.get('edits', '')} {edit}"


def used_memory(server):
    return int(server.info("memory")["used_memory"])


async def until(holds):
    async with asyncio.timeout(120):
        while not await holds():  # noqa: ASYNC110 the server sends no event
            await asyncio.sleep(0.05)


async def test_batches_stop_at_maxmemory_and_go_on_as_an_operator_makes_room(own_redis, caplog):
    caplog.set_level(logging.WARNING)
    async with durable_redis.open(own_redis.url, lease=timedelta(seconds=3)) as store:
        for edit in range(EDITS):
            await asyncio.gather(
                *(document.send(store, key, edit, once=edit) for key in range(KEYS))
            )
        limit = used_memory(own_redis) + 5 * BATCH
        own_redis.call("CONFIG", "SET", "maxmemory", limit)

        async def has_said_why():
            return "maxmemory" in caplog.text

        async def is_done_after_a_sweep():
            await store.sweep(await store.scheduler.now())
            states = [await document.state(store, key) or {} for key in range(KEYS)]
            return all(state.get("edits", "").endswith(f" {EDITS - 1}") for state in states)

        working = asyncio.create_task(Worker(store).run([document]))
        try:
            await until(has_said_why)
            assert used_memory(own_redis) < limit + 3 * BATCH
            await until(is_done_after_a_sweep)
        finally:
            working.cancel()
            await asyncio.wait([working])

        for key in range(KEYS):
            edits = (await document.state(store, key))["edits"]
            assert edits.split() == [str(edit) for edit in range(EDITS)]
