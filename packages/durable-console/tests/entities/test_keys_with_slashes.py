"""Every command and page finds a key whose id encodes it, and none changes a key by mistake."""

from itertools import cycle

import pytest
from desk import text_of

from durable_flow.runtime import start


async def fill(bank, *keys):
    for key in keys:
        await bank.deposit("first", 100, key=key)
    await bank.work()


COMMANDS = [
    "show {}",
    "show {}/bad",
    "tree {}",
    "watch {}/first",
    "wake {}",
    "answer {} approved yes",
    "supply {}/bad charge null",
    "fork {} other/1 --before charge",
    "retry {}/bad --dry-run",
    "cancel {}/bad --dry-run",
    "delete {} --dry-run",
    "send {} 5",
]
KEYS = ["acme/shop", "100%", "https://shop.example/a%20b/"]


@pytest.mark.parametrize(("command", "key"), list(zip(COMMANDS, cycle(KEYS))))
async def test_a_command_takes_the_key_like_its_id(desk, bank, command, key):
    await bank.hold_up("before", key=key)
    by_key = await desk.cli(*command.format(f"account/{key}").split())
    assert "there is no" not in by_key
    assert by_key == await desk.cli(*command.format(bank.account.id(key)).split())


async def test_the_key_is_what_changes(desk, bank):
    await fill(bank, "acme/shop")
    await desk.cli("send", "account/acme/shop", '{"cents": 5}')
    await bank.work()
    assert await bank.cents("acme/shop") == 105
    await desk.cli("delete", "account/acme/shop", "--yes")
    assert not await desk.store.workflows()


async def test_the_pages_take_the_key(desk, bank):
    await fill(bank, "acme/shop")
    assert "account/acme%2Fshop" in await desk.page("tree?id=account/acme/shop")
    assert "1 match" in await desk.page("runs?name=account&search=acme/shop")
    await desk.submit(await desk.page("workflow?id=account/acme/shop"), "delete")
    assert not await desk.store.workflows()


@pytest.mark.parametrize(
    ("option", "text"),
    [("prefix", "account/acme/shop/"), ("contains", "me/sh")],
)
async def test_a_list_that_finds_nothing_names_the_id(desk, bank, option, text):
    await fill(bank, "acme/shop")
    words = [text] if option == "prefix" else ["--contains", text]
    assert "did you mean account/acme%2Fshop?" in await desk.cli("list", *words)
    assert "Did you mean account/acme%2Fshop?" in text_of(await desk.page(f"list?{option}={text}"))


async def test_an_id_wins_and_the_key_is_named(desk, bank):
    await fill(bank, "acme", "acme/first")
    said = await desk.cli("show", "account/acme/first")
    assert "entity  account/acme\n" in said
    assert "the key 'acme/first' has the id account/acme%2Ffirst" in said
    page = text_of(await desk.page("workflow?id=account/acme/first"))
    assert "If you meant an entity's key with these characters: account/acme%2Ffirst" in page


@pytest.mark.parametrize(
    ("keys", "typed"),
    [(["acme", "acme/first"], "account/acme/first"), (["a/b", "a%2Fb"], "account/a%2Fb")],
)
async def test_a_repeated_delete_does_not_erase_another_key(desk, bank, keys, typed):
    await fill(bank, *keys)
    other = bank.account.id(keys[1])
    assert "deleted" in await desk.cli("delete", typed, "--yes")
    said = await desk.cli("delete", typed, "--yes")
    assert f"nothing was changed: the key {keys[1]!r} has the id {other}" in said
    assert await bank.cents(keys[1]) == 100
    assert (await desk.cli("show", typed)).startswith(f"{other} entity")


async def test_a_text_that_is_a_key_and_a_request_of_another_changes_neither(desk, bank):
    await fill(bank, "acme/shop", "acme/shop/first")
    assert "nothing was changed" in await desk.cli("delete", "account/acme/shop/first", "--yes")
    assert len(await desk.store.workflows()) == 4


async def test_twin_the_id_of_a_workflow_is_not_encoded(desk):
    await start(desk.store, "order/a%2Fb", None)
    assert "there is no workflow order/a/b" in await desk.cli("delete", "order/a/b", "--yes")
