# pyright: reportUnknownMemberType=false, reportPrivateUsage=false
"""Slots that last for years: how long their keys live, and what it takes to find one."""

from datetime import timedelta

from redis.asyncio import Redis

from durable_core.contract import KeptSlot, Slot
from durable_redis import _slots

HOUR, WEEK, CENTURY = timedelta(hours=1), timedelta(weeks=1), timedelta(days=36_500)


async def seconds_listed(client: Redis, names: bytes, name: str) -> float:
    now, _ = await client.time()
    return await client.zscore(names, name) / 1e6 - now


async def test_a_name_is_listed_while_it_has_a_slot_and_leaves_nothing_behind(durable, client):
    places, names, lasting, cleanups = durable._layout.of_places("stock")
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    await durable.acquire(holder, [Slot("stock", "hold", 5, CENTURY)], HOUR)
    await durable.acquire(holder, [Slot("stock", "short", 5, HOUR)], HOUR)
    assert await seconds_listed(client, names, "stock") > (CENTURY - WEEK).total_seconds()

    await durable.drop("stock", KeptSlot("w", "hold", holder.token))
    assert 0 < await seconds_listed(client, cleanups, "stock") <= HOUR.total_seconds() + 1
    assert 0 < await seconds_listed(client, names, "stock") <= WEEK.total_seconds() + 1
    assert not await client.exists(lasting)

    await durable.drop("stock", KeptSlot("w", "short", holder.token))
    assert not await client.exists(places, cleanups)


async def test_the_slot_of_one_workflow_is_found_without_reading_the_others(durable, client):
    holder, other = [await durable.checkpointer.claim(name, HOUR, HOUR) for name in "ab"]
    for one, step in (holder, "s"), (other, "s"), (other, "t"):
        await durable.acquire(one, [Slot("stock", step, 5, CENTURY)], HOUR)
    # Whoever read all slots would meet this one, which has the prefix and no token.
    places, *_ = durable._layout.of_places("stock")
    await client.zadd(places, {"a\0unreadable": 8e15})
    assert await durable.kept("stock", "a") == [KeptSlot("a", "s", holder.token)]


async def test_who_loses_the_second_slot_to_a_rival_keeps_no_first(durable, monkeypatch):
    holder, rival = [await durable.checkpointer.claim(name, HOUR, HOUR) for name in "ab"]
    hold, rate = Slot("stock", "s", 1, CENTURY), Slot("rate", "s", 1, HOUR)
    take = _slots.take

    async def rival_first(server, layout, asker, slot):
        if slot == rate:
            await take(server, layout, rival, rate)
        return await take(server, layout, asker, slot)

    monkeypatch.setattr(_slots, "take", rival_first)
    assert await durable.acquire(holder, [hold, rate], HOUR) is not None
    assert await durable.kept("stock") == []
