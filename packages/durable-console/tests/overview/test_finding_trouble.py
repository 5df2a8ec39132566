"""Trouble leads the overview, has a filter, and is found by what people type."""

import html
import itertools
import re
from datetime import timedelta
from unittest import mock
from urllib.parse import unquote, urlencode

import pytest
from bank import HOUR, Bank
from desk import text_of
from office_views import ids_on, page_of, run_command
from office_views import text_of as text_on

import durable_flow
from durable_console._service.reading import idle_keys, search, spellings
from durable_console._service.reading.shared_errors import MANY
from durable_console._service.summaries import listing
from durable_core import GiveUp, Retry
from durable_flow import Saga, entity
from durable_flow.runtime import Run, Worker, cancel, start


def title_of(page):
    return text_of(re.search("<h1.*?</h1>", page, re.S)[0])


def ids_in(page):
    return [unquote(one) for one in re.findall(r'href="workflow\?id=([^"]*)"', page)]


async def mail(run: Run) -> None:
    raise ConnectionError(f"Timeout of message {run.workflow[-1]}0")


async def asks(run: Run) -> None:
    await run.awaiting("ok", bool)


async def run_some(store, name, function, keys):
    for key in keys:
        await start(store, f"{name}/{key}", None)
    await Worker(store, retry=Retry(HOUR, HOUR)).settle({name: function})


async def test_many_runs_that_retry_on_one_error_lead_the_overview(desk):
    await run_some(desk.store, "mail", mail, range(MANY - 1))
    assert title_of(await desk.page("overview")) == "Nothing needs attention"
    await run_some(desk.store, "mail", mail, [MANY - 1])
    page = await desk.page("overview")
    assert title_of(page) == f"{MANY} workflows are retrying on one error"
    address = html.unescape(re.search(r'href="(list\?state=retrying&[^"]*)"', page)[1])
    assert len(ids_in(await desk.page(address))) == MANY
    assert await desk.verdicts(f"{MANY} runs of mail are retrying on one error") == ["note"]


async def test_a_held_up_key_leads_other_failures(desk):
    async def declined(_run):
        raise GiveUp("declined")

    await Bank(desk.store).hold_up("before")
    assert title_of(await desk.page("overview")) == "1 entity is held up"
    await run_some(desk.store, "order", declined, [1])
    title = "1 entity is held up, and 2 workflows need attention"
    assert title_of(await desk.page("overview")) == title


async def test_an_undo_that_was_given_up_stands_out_for_a_day(desk):
    async def refund() -> None:
        raise ConnectionError("the bank is down")

    async def order(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            await run.awaiting("ok", bool)

    await run_some(desk.store, "order", order, [1])
    for give_up in ("", "undo: refund"):
        assert "not done" not in await desk.page("overview")
        await cancel(desk.store, "order/1", give_up=give_up)
        await run_some(desk.store, "order", order, [])
    assert title_of(await desk.page("overview")) == "1 undo was not done"
    for path in ("overview", "list", "workflow?id=order/1"):
        alarms = re.findall(r'class="alarm-text[^>]*>(.*?)</(?:p|b)>', await desk.page(path), re.S)
        assert "Not done: undo: refund" in text_of(" ".join(alarms))
    desk.clock.advance(timedelta(days=1))
    assert title_of(await desk.page("overview")) == "Nothing needs attention"


@entity
async def ledger(run: Run, cents: int, booked: list[int]) -> None:
    booked.append(cents)


async def fill(store):
    bank = Bank(store)
    await bank.hold_up("before", key="Acme/Shop")
    for key in range(3):
        await ledger.send(store, key, 1, once="a")
    bank.functions["ledger"] = ledger
    await bank.work()
    await run_some(store, "order", asks, ["aB7", "c", "d"])
    await cancel(store, "order/d")
    await run_some(store, "order", asks, [])
    await run_some(store, "mail", mail, [1])


@pytest.mark.slow
async def test_each_store_filters_and_searches(url):
    async with durable_flow.open(url) as store:
        await fill(store)
        for state, expected in {
            "cancelled": ["order/d"],
            "held-up": ["account/Acme%2FShop/bad"],
            "waiting": ["order/aB7", "order/c"],
        }.items():
            assert list(map(unquote, await ids_on(store, f"list?state={state}"))) == expected
            listed = await run_command(f"list --state {state} --json", "--store", url)
            assert [one["workflow"] for one in listed] == expected
            assert f'href="list?state={state}"' in await page_of(store, "list")
        assert await ids_on(store, "list?contains=ORDER/ab7") == ["order/aB7"]
        assert "waiting2" in await text_on(store, "overview")


@pytest.fixture
async def filled(desk):
    await fill(desk.store)
    return desk


async def test_idle_keys_are_counted_and_listed_apart(filled):
    for path in ("overview", "list"):
        assert "Not counted as waiting: 3 idle keys." in text_of(await filled.page(path))
    assert ids_in(await filled.page("list?state=idle")) == ["ledger/0", "ledger/1", "ledger/2"]
    assert "--state idle selects them" in await filled.cli("list", "--state", "waiting")
    assert "idle" not in await filled.cli("list", "--state", "waiting", "--name", "order")
    deletion = "delete", "--state", "waiting", "--name", "ledger", "--dry-run"
    assert "--state idle selects them" in await filled.cli(*deletion)
    assert " 2  waiting" in await filled.cli("stats")


async def test_a_key_with_a_timer_is_not_deleted_as_idle(filled):
    bank = Bank(filled.store)
    await bank.deposit("first", 1, key="timed")
    await bank.work()
    assert ids_in(await filled.page("list?state=idle")) == ["ledger/0", "ledger/1", "ledger/2"]
    await filled.cli("delete", "--name", "account", "--state", "idle", "--yes")
    assert "account/timed" in ids_in(await filled.page("list?state=sleeping"))


@pytest.mark.slow
async def test_idle_keys_do_not_make_other_queues_count_as_waiting(url):
    async def naps(run: Run) -> None:
        await run.sleep("nap", HOUR)

    async with durable_flow.open(url) as store, durable_flow.open(url, queue="other") as other:
        await ledger.send(store, 1, 1, once="a")
        await Worker(store).settle({"ledger": ledger})
        for function in (asks, mail, naps):
            await run_some(other, function.__name__, function, [1])
        await start(other, "asks/2", None)
        assert await ids_on(store, "list?state=waiting") == ["asks/1"]
        assert "waiting1" in await text_on(store, "overview")


async def test_many_idle_keys_are_not_all_read(filled, monkeypatch):
    monkeypatch.setattr(idle_keys, "_PAGE", 2)
    assert "at least 2 idle keys" in await filled.page("overview")
    await cancel(filled.store, "order/c")
    await run_some(filled.store, "order", asks, [])
    page = text_of(await filled.page("overview"))
    assert "waiting1" in page
    assert "about 3 idle keys" in page


@pytest.mark.parametrize(
    ("typed", "found"),
    [
        ({"contains": " AB7 "}, "order/aB7"),
        ({"contains": "'order/aB7'"}, "order/aB7"),
        ({"contains": "\u201c order/aB7\u201d"}, "order/aB7"),
        ({"name": "\ufefforder/aB7\u200b\r\n"}, "order/aB7"),
        ({"prefix": " Order/C\t"}, "order/c"),
        ({"name": " MAIL "}, "mail/1"),
        ({"name": "order/aB7 "}, "order/aB7"),
        ({"contains": "account/Acme/Shop/bad"}, "account/Acme%2FShop/bad"),
        ({"reason": " connectionerror: timeout "}, "mail/1"),
    ],
)
async def test_a_search_ignores_case_and_spaces_and_takes_an_id(filled, typed, found):
    assert ids_in(await filled.page(f"list?{urlencode(typed)}")) == [found]


async def test_only_what_reads_takes_another_spelling(filled):
    assert "bulk?action=cancel&amp;contains=aB7" in await filled.page("list?contains=ab7")
    assert "order/aB7" in await filled.cli("list", "--contains", "ab7")
    assert "order/aB7" not in await filled.cli("list", "--contains", "ab7", "--json")
    assert "order/aB7" not in await filled.cli("cancel", "--contains", "ab7", "--dry-run")


async def test_a_bulk_action_takes_the_name_that_the_list_has_found_and_no_other(filled):
    assert "bulk?action=delete&amp;name=mail" in await filled.page("list?name=MAIL")
    assert ids_in(await filled.page("bulk?action=delete&name=mail")) == ["mail/1"]
    assert ids_in(await filled.page("bulk?action=delete&name=MAIL")) == []


@pytest.mark.parametrize(
    ("query", "lists"), [("prefix=Order/x", 0), ("prefix=X/y&contains=Y/z", 1)]
)
async def test_a_search_without_a_match_lists_the_names_at_most_once(
    filled, monkeypatch, query, lists
):
    known_names = mock.AsyncMock(wraps=spellings.known_names)
    monkeypatch.setattr(spellings, "known_names", known_names)
    assert ids_in(await filled.page(f"list?{query}")) == []
    assert known_names.await_count == lists


async def test_a_name_in_mixed_case_is_found(desk):
    await start(desk.store, "sendMail/A7", None)
    for query in ("name=SENDMAIL", "prefix=sendmail/a7", "contains=MAIL/a"):
        assert ids_in(await desk.page(f"list?{query}")) == ["sendMail/A7"]


@pytest.mark.parametrize("typed", [" ", "' '"])
async def test_a_blank_is_not_respelled_to_everything(filled, typed):
    assert "order/" not in await filled.cli("list", typed)


@pytest.mark.parametrize(
    "typed",
    ["Acme/Shop ", "account/Acme%2FShop", "account/Acme/Shop", "Acme%2FShop", "ACCOUNT/acme/shop"],
)
async def test_a_key_is_found_by_its_id(filled, typed):
    page = await filled.page(f"keys?{urlencode({'name': 'account', 'key': typed})}")
    assert ids_in(page) == ["account/Acme%2FShop"]


async def test_twin_the_very_key_comes_first(filled):
    bank = Bank(filled.store)
    await bank.deposit("first", 1, key="Acme/Shop ")
    await bank.work()
    page = await filled.page("keys?name=account&key=Acme/Shop+")
    assert ids_in(page) == ["account/Acme%2FShop "]


async def test_a_search_that_runs_out_of_time_goes_on_from_there(desk, monkeypatch):
    monkeypatch.setattr(listing, "_SECONDS", 0)
    monkeypatch.setattr(search, "_LARGEST_READ", 2)
    await run_some(desk.store, "order", asks, range(7))
    await run_some(desk.store, "mail", mail, range(3))
    await cancel(desk.store, "order/5")
    await run_some(desk.store, "order", asks, [])
    found, addresses = [], ["list?state=open&contains=%2F"]
    for address in addresses:
        page = await desk.page(address)
        found += ids_in(page)
        addresses += map(html.unescape, re.findall(r'href="([^"]*)">Search further', page))
    assert found == [f"mail/{n}" for n in range(3)] + [f"order/{n}" for n in (0, 1, 2, 3, 4, 6)]
    assert len(addresses) > 2


async def test_the_states_of_a_search_share_its_time(desk, monkeypatch):
    async def declined(_run):
        raise GiveUp("declined")

    await run_some(desk.store, "order", declined, range(100, 160, 2))
    await run_some(desk.store, "order", mail, range(101, 160, 2))
    monkeypatch.setattr(search, "_LARGEST_READ", 2)
    monkeypatch.setattr(search, "monotonic", itertools.count().__next__)  # a second for each read
    page = await search.WorkflowFilter(reason="no such text").page(desk.store, 1, seconds=12)
    assert "order/110" < page.searched_to < "order/159"
