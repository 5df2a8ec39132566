"""`show` and the pages present a key as one thing, and a request by its message."""

import asyncio
import json
import sys

import pytest
import vault
from bank import HOUR, Bank
from click.testing import CliRunner
from desk import text_of

import durable_core
from durable_console._cli import main
from durable_flow.runtime import cancel


async def test_a_key_shows_its_state_timers_backlog_and_open_request(desk, bank):
    await bank.hold_up("before")
    for number in range(6):
        await bank.deposit(f"more-{number}", 1)
    shown = await desk.cli("show", "account/7")
    assert shown.startswith("account/7 entity, held up\nrequest account/7/bad failed: Connection")
    assert 'state   {"cents": 100, ' in shown
    assert "timer   in 10 d" in shown
    assert 'backlog 7 messages\n        now: Deposit {"cents": 3, "memo": ""} (once=next)' in shown
    assert "and 2 more" in shown

    page = text_of(await desk.page("workflow?id=account/7"))
    for text in "Entity, held up", '"cents": 100', "statement", "7 messages", "and 2 more":
        assert text in page
    assert "the bank is down" in page

    entity = json.loads(await desk.cli("show", "account/7", "--json"))["entity"]
    assert (entity["condition"], entity["state"]["cents"], entity["backlog"]) == ("held up", 100, 7)
    assert (entity["request"]["workflow"], entity["request"]["state"]) == (
        "account/7/bad",
        "failed",
    )
    assert [timer["value"] for timer in entity["timers"]] == ["statement"]
    assert entity["next_messages"][0]["once"] == "next"


async def test_an_idle_key_has_no_advice_and_no_steps(desk, bank):
    await bank.deposit("first", 100)
    await bank.work()
    await cancel(desk.store, "account/7")
    shown = await desk.cli("show", "account/7", "--full")
    labels = [line.split()[0] for line in shown.splitlines()]
    assert labels == ["account/7", "state", "timer", "backlog"]
    assert "cancel" not in await desk.cli("list")
    page = await desk.page("workflow?id=account/7")
    assert [form.partition('"')[0] for form in page.split('action="')[1:]] == ["delete"]
    assert "durable:" not in page


async def test_a_request_shows_its_message_reply_and_calls(desk, bank):
    await bank.deposit("first", 100, "booked")
    await bank.work()
    shown = await desk.cli("show", "account/7/first")
    assert 'entity  account/7\nmessage Deposit {"cents": 100, "memo": "booked"}' in shown
    assert "reply   100\nthen    start receipt/" in shown
    assert "then    send ledger/main 100" in shown
    page = await desk.page("workflow?id=account/7/first")
    for link in "account/7", "ledger/main":
        assert f'href="workflow?id={link}"' in page
    assert "Reply100" in text_of(page)
    for text in shown, page, await desk.cli("runs", "account"):
        assert "ticket" not in text
        assert "durable:" not in text
    assert 'action="fork"' not in page
    request = json.loads(await desk.cli("show", "account/7/first", "--json"))["request"]
    assert [call["kind"] for call in request["then"]] == ["start", "send"]


async def test_a_refusal_is_no_reply_and_texts_stay_texts(desk, bank):
    await bank.deposit("refused", -1, "<i>")
    await bank.hold_up("before")
    await bank.deposit("<b>\x1b", 1, "<i>")
    shown = await desk.cli("show", "account/7/refused")
    assert "refused a deposit cannot be <negative>" in shown
    assert "reply" not in shown
    assert "\x1b" not in await desk.cli("show", "account/7")
    pages = await desk.page("workflow?id=account/7/refused")
    assert "Refuseda deposit cannot be <negative>" in text_of(pages)
    pages += await desk.page("workflow?id=account/7")
    assert not any(tag in pages for tag in ("<negative>", "<b>\x1b", "<i>&#34;"))


@pytest.mark.parametrize("place", ["retried", "after"])
async def test_an_ignored_cancel_is_not_shown_as_a_cancellation(desk, bank, place):
    await bank.hold_up(place)
    await cancel(desk.store, "account/7/bad")
    listed = await desk.cli("list") + text_of(await desk.page("list")).partition("account/7")[2]
    assert "cancelling" not in listed
    await bank.work()
    shown = await desk.cli("show", "account/7/bad")
    page = text_of(await desk.page("workflow?id=account/7/bad"))
    for text in shown, page:
        assert "it has ignored a plain cancel" in text
        assert "cancellation requested" not in text


async def test_a_cancel_that_will_skip_is_shown_as_one(desk, bank):
    await bank.hold_up("before")
    await cancel(desk.store, "account/7/bad", "a duplicate")
    assert "cancelling" in await desk.cli("list", "account/7/")
    await bank.work()
    assert (await desk.cli("show", "account/7/bad")).startswith("account/7/bad skipped a duplicate")


async def test_a_timer_shows_its_message(desk, bank):
    bank.down.add("timer")
    await bank.deposit("first", 100)
    await bank.work()
    await bank.work(241 * HOUR)
    (failed,) = await desk.store.workflows(state="failed")
    assert "timer   statement" in await desk.cli("show", failed.workflow)
    assert "the timer fires a day later" in await desk.cli("show", "account/7")


@pytest.mark.slow
async def test_each_store_shows_and_deletes_a_key_only_with_its_codec(url, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory

    async def cli(*words):
        return (await asyncio.to_thread(CliRunner().invoke, main, [*words, "--store", url])).output

    async with durable_core.open(url, codec=vault.codec) as store:
        bank = Bank(store)
        await bank.hold_up("before")
        await bank.deposit("secret", 1, vault.SECRET)
        for words in ("show", "account/7"), ("delete", "--name", "account", "--yes"):
            refusal = await cli(*words)
            assert "--app" in refusal
            assert vault.SECRET not in refusal
        app = "--app", "vault:codec"
        assert vault.SECRET in await cli("show", "account/7", *app)
        assert "the entity account/7 is held up" in await cli("doctor", *app)
        assert "Left out 1 key and 1 unfinished" in await cli("delete", "--all", "--yes", *app)
        assert await bank.cents() == 100
        await cli("delete", "account/7", "--yes", *app)
        assert not await store.workflows()
