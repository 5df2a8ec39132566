"""The keys of an entity keep the states, receipts, failures and backlogs that a release stored."""

from datetime import timedelta

import pytest

from conformance.compatibility import baskets
from conformance.compatibility.baskets import BEHIND, MANY, STUCK_AT, Add, Remove, Shop
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Failed
from durable_flow import OnceReused, Refused
from durable_flow.runtime import Worker, cancel, result, revive

MINUTE = timedelta(minutes=1)

STORED_ITEMS = {
    baskets.IDLE: ["jam"],
    baskets.ENDED: [],
    baskets.SKIPPED: ["tea"],
    baskets.WAITING: ["tea"],
    baskets.UNSEEN: [],
    baskets.BEFORE_STEPS: ["tea"],
    baskets.TO_SKIP: ["tea"],
    baskets.IN_STEP: ["tea"],
    baskets.RETRYING: [],
    baskets.KILLED: [],
    baskets.LONG: MANY[:STUCK_AT],
}
HELD_UP = [baskets.BEFORE_STEPS, baskets.TO_SKIP, baskets.IN_STEP, baskets.LONG]


def steps_for(*items):
    return [f"{step} {item}" for item in items for step in ("reserve", "weigh", "label")]


async def reply_to(store, shop, key, item):
    return await shop.basket.ask(store, key, Add(item), once=item, timeout=MINUTE)


async def end_of(store, shop, key, item):
    """Sends nothing, so the request needs the wakeups that the release has stored."""
    return await result(store, shop.basket.id(key, item), wait=MINUTE)


async def check_states(store, shop):
    for key, items in STORED_ITEMS.items():
        assert (await shop.basket.state(store, key)).items == items, key


async def check_failed_requests_hold_up_their_keys(store, shop):
    for key in HELD_UP:
        await store.scheduler.make_due(shop.basket.id(key))
    await shop.settle(store)
    for key in HELD_UP:
        assert (await shop.basket.state(store, key)).items == STORED_ITEMS[key], key
        assert shop.done[key] == [], key


async def check_waiting_messages_run(store, shop):
    for key, items in (baskets.WAITING, ["tea", "jam"]), (baskets.UNSEEN, ["jam"]):
        assert (await end_of(store, shop, key, "jam")).value == items
        assert shop.done[key] == steps_for("jam")


async def check_open_requests_continue(store, shop):
    """With the state that they began with, whose id their first step has returned."""
    for key in baskets.RETRYING, baskets.KILLED:
        assert (await end_of(store, shop, key, "jam")).value == ["tea", "jam"]
        assert shop.done[key] == ["weigh tea", "label tea", *steps_for("jam")]
        first = await store.checkpointer.load(shop.basket.id(key, "tea"))
        assert (await shop.basket.state(store, key)).id == first["reserve"]


async def check_repeats_get_the_first_reply(store, shop):
    key = baskets.IDLE
    assert await reply_to(store, shop, key, "tea") == ["tea"]
    assert await reply_to(store, shop, key, "jam") == ["tea", "jam"]
    assert await shop.basket.ask(store, key, Remove("tea"), once="no tea") == ["jam"]
    with pytest.raises(OnceReused):
        await shop.basket.ask(store, key, Add("tea"), once="no tea")
    with pytest.raises(Refused, match="was refused: not for sale"):
        await reply_to(store, shop, key, "gold")
    with pytest.raises(Refused, match="was skipped: out of stock"):
        await reply_to(store, shop, baskets.SKIPPED, "jam")


async def check_repeats_run_nothing(store, shop):
    """A key that has ended begins anew, and keeps its receipts too."""
    for key in baskets.IDLE, baskets.SKIPPED, baskets.ENDED:
        await shop.add(store, key, "tea")
        assert await reply_to(store, shop, key, "oil") == [*STORED_ITEMS[key], "oil"]
        ran = [one for one in shop.arrivals if one.startswith(f"{shop.basket.id(key)}/")]
        assert ran == [shop.basket.id(key, "oil")]


async def check_retried_request_frees_its_key(store, shop, key, failed, items):
    """Each message of the backlog has the time at which the release stored it."""
    history = await store.checkpointer.history(shop.basket.id(key))
    stored = {
        shop.basket.id(key, written.value["durable:message"]["durable:once"]): written.at
        for name, written in history.items()
        if name.startswith("inbox:")
    }
    left = items[items.index(failed) :]

    assert await revive(store, shop.basket.id(key, failed))
    assert (await end_of(store, shop, key, items[-1])).value == items
    assert shop.done[key] == steps_for(*left)
    for request in (shop.basket.id(key, item) for item in left):
        assert shop.arrivals[request] == stored[request], request


async def check_skipped_request_frees_its_key(store, shop, key, give_up=""):
    await cancel(store, shop.basket.id(key, "jam"), give_up=give_up)
    assert (await end_of(store, shop, key, BEHIND[-1])).value == ["tea", *BEHIND]
    assert shop.done[key] == steps_for(*BEHIND)
    skipped = await end_of(store, shop, key, "jam")
    assert isinstance(skipped, Failed)
    assert skipped.cancelled


@cases_of("baskets")
async def test_the_keys_of_an_entity_continue_where_they_were(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        await check_states(store, shop)
        await check_failed_requests_hold_up_their_keys(store, shop)
        async with Worker(store).running([shop.basket]):
            await check_waiting_messages_run(store, shop)
            await check_repeats_get_the_first_reply(store, shop)
            await check_repeats_run_nothing(store, shop)
            await check_retried_request_frees_its_key(
                store, shop, baskets.BEFORE_STEPS, "jam", ["tea", "jam", *BEHIND]
            )
            await check_retried_request_frees_its_key(
                store, shop, baskets.LONG, MANY[STUCK_AT], MANY
            )
            await check_skipped_request_frees_its_key(store, shop, baskets.TO_SKIP)
            await check_skipped_request_frees_its_key(store, shop, baskets.IN_STEP, "label")
            await check_open_requests_continue(store, shop)
