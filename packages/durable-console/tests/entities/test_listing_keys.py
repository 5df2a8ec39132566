"""The CLI and the console list the keys of an entity."""

import html
import json
import re
import shlex

import pytest
from desk import text_of

from asking import ask

ODD_KEYS = ["acme", "acme/shop", "acme%2Fshop", "-5 o'clock", "<b>&after=z", "100%"]


async def fill(bank, keys):
    for key in keys:
        await bank.deposit("first", 1, key=key)
    await bank.work()


async def test_each_key_is_listed_with_what_it_is_doing(desk, bank):
    await bank.hold_up("before", key="broken")
    await fill(bank, ["acme/shop"])
    await bank.deposit("refused", -1, key="without a state")
    await bank.work()
    await bank.deposit("first", 1, key="new")
    rows = [re.split(r"\s{2,}", line) for line in (await desk.cli("keys", "account")).splitlines()]
    assert [row[:3] + row[4:] for row in rows[1:]] == [
        ["idle", "acme/shop", "account/acme%2Fshop", "timer in 10 d"],
        ["held up", "broken", "account/broken", "ConnectionError: the bank is down (before)"],
        ["busy", "new", "account/new"],
    ]
    for path in "keys?name=account", "runs?name=account":
        page = await desk.page(path)
        assert "idleacme/shoptimer in 10 d" in text_of(page)
        assert "held upbrokenConnectionError: the bank is down" in text_of(page)
        assert 'href="workflow?id=account/acme%252Fshop"' in page


async def test_the_advised_option_leads_through_all_keys(desk, bank):
    await fill(bank, ODD_KEYS)
    found, after = [], []
    while after is not None:
        said = await desk.cli("keys", "account", "--json", "--limit", "1", *after)
        row, *note = said.splitlines()
        found.append(json.loads(row)["key"])
        after = shlex.split(note[0].partition("pass: ")[2]) if note else None
    assert sorted(found) == sorted(ODD_KEYS)


async def test_an_id_in_place_of_a_key_is_refused(desk, bank):
    await fill(bank, ["a/1", "a/2"])
    said = await desk.cli("keys", "account", "--after", "account/a%2F1")
    assert said.startswith("durable: --after takes a key")
    assert "a/2" in await desk.cli("keys", "account", *shlex.split(said.partition("pass ")[2]))


async def test_twin_a_key_may_look_like_the_id_of_another(desk, bank):
    await fill(bank, ["1", "account/1", "b"])
    assert "account/b" in await desk.cli("keys", "account", "--after", "account/1")


async def test_the_pages_lead_through_all_keys(desk, bank, monkeypatch):
    monkeypatch.setattr("durable_console._web.manage._MOST_KEYS", 1)
    await fill(bank, ODD_KEYS)
    found, addresses = [], ["keys?name=account"]
    while addresses:
        page = await desk.page(html.unescape(addresses[0]))
        found += re.findall(r'href="workflow[^>]*><bdi class="id">([^<]*)', page)
        addresses = re.findall(r'href="([^"]*)">Next page', page)
    assert sorted(map(html.unescape, found)) == sorted(ODD_KEYS)


async def test_the_page_finds_a_whole_key(desk, bank):
    await fill(bank, ODD_KEYS)
    page = await desk.page("keys?name=account&key=acme/shop")
    assert re.findall(r'href="workflow\?id=([^"]*)', page) == ["account/acme%252Fshop"]
    assert "has no state" in await desk.page("keys?name=account&key=nobody")


@pytest.mark.parametrize(
    ("name", "refusal"),
    [("order", "`durable runs order` lists"), ("Accoun", "did you mean account?"), ("", "no key")],
)
async def test_another_name_is_refused(desk, bank, name, refusal):
    await fill(bank, [7])
    await desk.cli("start", "order/7")
    assert refusal in await desk.cli("keys", name)
    assert "an entity" in (await ask(desk.site, f"/keys?name={name}")).text
    assert 'id="keys"' not in await desk.page("runs?name=order")
