"""An order is shipped or undone, wherever its worker crashes and its cancellation comes."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from saga_shop import Shop, each_cache
from timed_family import ORDER, send
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp, NotAsked, Retry, cancel, result, signal, start
from durable_core.errors import Fenced
from durable_flow.saga import Saga, Undone

SOON = Retry.forever(first=seconds(1), most=seconds(1))


class FaultyShop(Shop):
    """At one write of a pass, the order is cancelled, or the worker dies before or after it."""

    def __init__(self, shape, refused, fault, at):
        super().__init__()
        self.shape, self.fault, self.at = shape, fault, at
        self.hopeless = {refused}
        self.durations["pack"] = 2
        self.writes = 0
        self._dead = set()
        self._record = self.store.checkpointer.record
        self.store.checkpointer.record = self.record
        self.functions["parcel"] = self.ship

    async def record(self, holder, *args, **options):
        self.writes += 1
        claim = holder.workflow, holder.token
        is_due = self.writes == self.at
        if is_due and "cancel" in self.fault:
            with suppress(NotAsked):
                await cancel(self.store, ORDER)
        if is_due and "before" in self.fault:
            self._dead.add(claim)
        if claim not in self._dead:
            recorded = await self._record(holder, *args, **options)
            if not (is_due and "after" in self.fault):
                return recorded
        self._dead.add(claim)
        raise Fenced(*claim)

    async def order(self, run):
        try:
            async with Saga(run) as saga:
                self.undo(saga, "refund")
                await self.step(run, "charge", SOON)
                await self.shape(self, run, saga)
                await saga.finish("ship", self.do, "ship")
                await run.sleep("pause", seconds(1))
                await self.step(run, "invoice", SOON)
        except Undone:
            return "undone"
        return "shipped"


async def straight(shop, run, saga):
    await run.awaiting("approved", bool)
    await shop.step(run, "screen", SOON)


async def branches(shop, run, saga):
    async def pack():
        try:
            await shop.step(run, "pack", SOON)
            await run.sleep("dry", seconds(2))
        finally:
            await shop.step(run, "tidy", SOON)

    await asyncio.gather(pack(), straight(shop, run, saga), send(run, "a"))


async def nested(shop, run, saga):
    async def inner():
        async with Saga(run) as block:
            shop.undo(block, "unpack")
            await shop.step(run, "pack", SOON)
            await run.sleep("dry", seconds(2))

    async with asyncio.TaskGroup() as group:
        group.create_task(inner())
        group.create_task(straight(shop, run, saga))


async def own_refusal(shop, run, saga):
    await run.sleep("think", seconds(1))
    if "screen" in shop.hopeless:
        raise GiveUp("no")


def check_books(shop, ended):
    if ended == Finished("shipped"):
        assert shop.done[-1] == "invoice"
        assert "ship" in shop.done
        assert not {"refund", "unpack"} & set(shop.tried)
        return
    assert ended == Finished("undone") or (ended.cancelled and "cancel" in shop.fault)
    assert "ship" not in shop.done
    assert set(shop.done[shop.done.index("refund") :]) == {"refund"}
    if shop.shape is branches and "pack" in shop.done:
        assert "tidy" in shop.done


@pytest.mark.slow
@each_cache
@pytest.mark.parametrize("fault", ["before", "after", "cancel", "cancel before", "cancel after"])
@pytest.mark.parametrize("refused", ["", "screen", "ship"])
@pytest.mark.parametrize("shape", [straight, branches, nested, own_refusal])
@in_virtual_time
async def test_an_order_is_shipped_or_undone_whatever_happens_at_a_write(
    shape, refused, fault, cache
):
    for at in count(1):
        shop = FaultyShop(shape, refused, fault, at)
        await start(shop.store, ORDER)
        await signal(shop.store, ORDER, "approved", True)
        async with shop.worker(cache=cache):
            check_books(shop, await result(shop.store, ORDER, wait=seconds(300)))
        if shop.writes < at:
            break
    assert at > 3
