"""The commands that only read work while Redis refuses every write with MISCONF."""

import asyncio
from pathlib import Path

import pytest
from outage import Outage
from redis.asyncio import Redis

import durable_core


@pytest.mark.slow
async def test_the_doctor_names_the_failed_write(own_redis):
    url = own_redis.url
    async with durable_core.open(url) as store, Redis.from_url(url) as server:
        outage = Outage(store, "--store", url)
        await outage.fail("shipment/1")
        snapshot = Path((await server.config_get("dir"))["dir"], "dump.rdb")
        await asyncio.to_thread(snapshot.mkdir)  # no file can replace a directory
        await server.config_set("save", "3600 1")
        try:
            await server.bgsave()
            async with asyncio.timeout(30):
                while (await server.info())["rdb_last_bgsave_status"] != "err":  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
            assert "last write to its disk failed" in await outage.cli("doctor", 1)
            assert "shipment/1" in await outage.cli("list")
            assert "partitions" in await outage.cli("list --option partitions=2", 1)
            assert "MISCONF" in await outage.cli("retry shipment/1", 1)
        finally:
            await server.config_set("save", "")
