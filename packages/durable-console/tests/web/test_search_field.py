"""One field finds a run by its key, its id or its name, in the list and among the failures."""

import re
from urllib.parse import unquote, urlencode

import pytest
from bank import Bank
from desk import text_of
from polling import until

from asking import ask
from durable_core import GiveUp
from durable_flow.runtime import start, status

ORDERS = ["order/aB7", "order/c", "order/reorder"]


async def declined(_run):
    raise GiveUp("declined")


@pytest.fixture
async def shop(desk):
    for workflow in (*ORDERS, "reorder/1"):
        await start(desk.store, workflow)
    await desk.settle({"order": declined, "reorder": declined})
    return desk


async def found(desk, view, **query):
    page = await desk.page(f"{view}?{urlencode(query)}")
    return sorted({unquote(one) for one in re.findall(r'"workflow\?id=([^"]*)"', page)})


@pytest.mark.parametrize("view", ["list", "failed"])
@pytest.mark.parametrize(
    ("typed", "ids"),
    [
        ("aB7", ["order/aB7"]),
        (" AB7\t", ["order/aB7"]),
        ("order/aB7", ["order/aB7"]),
        ("\ufeff'Order/ab7' \r\n", ["order/aB7"]),
        ("'order/aB7':", ["order/aB7"]),
        ("https://shop.example/durable/workflow?id=order%2FaB7#steps", ["order/aB7"]),
        ("order", ORDERS),
        (" ORDER/ ", ORDERS),
        ("reord", ["order/reorder", "reorder/1"]),
        ("nothing", []),
    ],
)
async def test_it_takes_a_key_an_id_or_a_name(shop, view, typed, ids):
    assert await found(shop, view, find=typed) == ids


@pytest.mark.parametrize("view", ["list", "failed"])
async def test_the_finer_filters_narrow_it(shop, view):
    assert await found(shop, view, find="reorder", name="order") == ["order/reorder"]
    assert await found(shop, view, name="order/c") == ["order/c"]
    refusal = await ask(shop.site, f"/{view}?find=aB7&contains=c")
    assert "Key, id or name: this also searches within ids" in text_of(refusal.text)


async def test_it_takes_the_id_of_an_entity_as_a_log_has_it(desk):
    await Bank(desk.store).hold_up("in step", key="acme/shop")
    assert "account/acme%2Fshop" in await found(desk, "list", find="account/acme/shop")


@pytest.mark.parametrize("typed", ["ab7", "order/aB7"])
async def test_a_retry_of_what_was_found_leaves_the_others_of_its_cause(shop, typed):
    await shop.submit(await shop.page(f"failed?find={typed}"), "revive-group")
    await until(lambda: is_due(shop, "order/aB7"))
    assert await found(shop, "failed", name="order") == ORDERS[1:]


async def is_due(desk, workflow):
    return (await status(desk.store, workflow)).state == "due"


async def test_a_bulk_action_gets_the_exact_filter(shop):
    assert "bulk?action=delete&amp;contains=aB7" in await shop.page("list?find=ab7")
    assert (await ask(shop.site, "/bulk?action=delete&state=failed&find=ab7")).status == 400
