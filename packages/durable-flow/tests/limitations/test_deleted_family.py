"""A parent can end before its child's cleanup, so a deletion has to wait for both."""

import asyncio

import pytest
from timed_family import ORDER, Family, send
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled
from durable_flow.runtime import cancel, delete, result, start


@pytest.mark.parametrize("waits_for_all", [False, True])
@pytest.mark.parametrize("family", [(ORDER, "parcel/a"), (ORDER, "delivery/1", "parcel/a")])
@in_virtual_time
async def test_a_cleanup_completes_if_the_deletion_waits_for_all_descendants(family, waits_for_all):
    async def delivery(run):
        calls = send(run, "a"), shop.step(run, "pack")
        await asyncio.wait(map(asyncio.ensure_future, calls), return_when=asyncio.FIRST_COMPLETED)

    shop = Family(delivery, levels=len(family))
    shop.durations.update(pack=10, unpack=10)

    @shop.define
    async def parcel(run):
        try:
            await shop.step(run, "book")
            await run.awaiting("collected", bool)
        except Cancelled:
            await shop.step(run, "unpack")
            await shop.step(run, "release")
            raise

    async with shop.worker():
        await start(shop.store, ORDER)
        await asyncio.sleep(9.9)  # `delivery` returns before it notices the cancellation
        await cancel(shop.store, ORDER)
        for one in family if waits_for_all else family[:-1]:
            assert await result(shop.store, one, wait=seconds(60)) is not None
        for one in family:
            await delete(shop.store, one)
        await asyncio.sleep(60)
    assert "book" in shop.done
    assert ("release" in shop.done) == waits_for_all
