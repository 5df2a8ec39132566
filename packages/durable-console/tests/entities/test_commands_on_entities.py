"""The commands for workflows neither harm an entity, nor pretend to have changed it."""

import sys
from types import SimpleNamespace

import pytest
from bank import HOUR, Deposit
from desk import text_of

from asking import ask
from durable_console._service.actions.bulk import BulkJob
from durable_console._service.reading.search import WorkflowFilter
from durable_flow.runtime import Worker, start


async def ids(desk):
    return [one.workflow for one in await desk.store.workflows()]


async def sizes(desk):
    return {one.workflow: one.records for one in await desk.store.workflows()}


async def test_a_filter_without_a_name_deletes_no_key_and_no_unfinished_request(desk, bank):
    await bank.hold_up("before")
    await bank.deposit("first", 5, key=8)
    await bank.work()
    await start(desk.store, "order/1", None)
    note = "Left out 2 keys and 1 unfinished request of entities"
    assert note in text_of(await desk.page("bulk?action=delete"))
    said = await desk.cli("delete", "--all", "--yes")
    assert note in said
    assert "`--name account`" in said
    assert await ids(desk) == ["account/7", "account/7/bad", "account/8"]


async def test_a_command_for_a_waiting_message_says_that_it_has_no_request_yet(desk, bank):
    await bank.deposit("first", 5)
    said = await desk.cli("cancel", "account/7/first", "--yes")
    assert "A message for the entity account/7 has no request until its turn" in said
    page = await ask(desk.site, "/workflow?id=account/7/first")
    assert (page.status, "has no request until its turn" in page.text) == (404, True)


async def test_a_filter_with_the_name_deletes_keys_with_their_requests(desk, bank):
    await bank.hold_up("before")
    said = await desk.cli("delete", "--name", "account", "--yes")
    assert "account/7 is an entity. Deleting it erases its state" in said
    assert said.endswith("deleted 3 workflows\n")
    assert await ids(desk) == []


async def test_a_key_that_begins_again_during_the_question_is_not_deleted(desk, bank):
    await bank.deposit("refused", -1)
    await bank.work()
    job = await BulkJob.plan(desk.store, "delete", WorkflowFilter())
    await bank.deposit("first", 100)
    await bank.work()
    await job.run(desk.store, batch_size=10)
    assert (await bank.cents(), job.is_running) == (100, False)


@pytest.mark.parametrize("selection", [["--all"], ["--name", "account"]])
async def test_a_filter_cancels_no_key(desk, bank, selection):
    await bank.hold_up("before")
    said = await desk.cli("cancel", *selection, "--yes")
    assert "Left out 1 key of entities" in said
    assert "requested the cancellation of 1 " in said
    await bank.work()
    assert await bank.cents() == 103


async def test_deleting_a_key_says_what_it_erases(desk, bank):
    await bank.hold_up("before")
    erased = "erases its state, 1 timer, 1 waiting message and all its requests"
    said = await desk.cli("delete", "account/7", "--dry-run")
    assert erased in said
    assert "would delete the entity account/7" in said
    assert erased in text_of((await ask(desk.site, "/delete", {"workflow": "account/7"})).text)
    await desk.submit(await desk.page("workflow?id=account/7"), "delete")
    assert await ids(desk) == []


async def test_deleting_a_request_says_whether_it_is_skipped(desk, bank):
    await bank.hold_up("after")
    assert "will run again" in await desk.cli("delete", "account/7/first", "--dry-run")
    said = await desk.cli("delete", "account/7/bad", "--yes")
    assert "will be skipped" in said
    assert "durable cancel" not in said
    await bank.work()
    assert await bank.cents() == 103


async def test_deleting_a_finished_request_says_which_repeat_runs_again(desk, bank):
    await bank.deposit("first", 100)
    await bank.work()
    said = await desk.cli("delete", "account/7/first", "--yes")
    assert "A repeated ask() will run again. A repeated send() may be ignored" in said
    await bank.deposit("first", 100)
    await bank.work()
    assert await bank.cents() == 100
    async with Worker(desk.store).running(bank.functions):
        assert await bank.account.ask(desk.store, 7, Deposit(100), once="first") == 200


@pytest.mark.parametrize(
    ("command", "form", "refusal"),
    [
        ("cancel account/7 --yes", {}, "a cancellation does not affect"),
        ("answer account/7 durable:entity yes", {"key": "k", "value": "1"}, "takes no signal"),
        ("start account/7", {}, "account is an entity"),
        ("start account/8", {}, "account is an entity"),
        (
            "fork account/7 a/9 --before x",
            {"new": "a/9", "step": "x"},
            "belongs to an entity",
        ),
        (
            "fork account/7/first account/9 --before charge",
            {"new": "account/9", "step": "charge"},
            "belongs to an entity",
        ),
    ],
)
async def test_what_does_not_apply_is_refused(desk, bank, command, form, refusal):
    await bank.hold_up("before")
    before = await sizes(desk)
    verb, workflow, *_ = words = command.split()
    assert refusal in await desk.cli(*words)
    fields = {"workflow": workflow, **form}
    answer = await ask(desk.site, f"/{verb}", fields, sec_fetch_site="same-origin")
    assert (answer.status // 100, refusal in answer.text) == (4, True)
    assert await sizes(desk) == before


async def test_send_gives_a_key_a_bare_message(desk, bank):
    await bank.hold_up("before")
    for _ in range(2):
        assert await desk.cli("send", "account/7", '{"cents": 4}', "--once", "fix") == "sent\n"
    assert 'now: {"cents": 4}' in await desk.cli("show", "account/7")
    assert "send the message to account/7" in await desk.cli("send", "account/7/bad", "1")
    assert "has no state for account/8" in await desk.cli("send", "account/8", "1")
    await desk.cli("cancel", "account/7/bad", "--yes")
    await bank.work()
    assert await bank.cents() == 107


async def test_wake_finds_no_lost_child_of_a_key(desk, bank):
    await bank.hold_up("before")
    await bank.work(2 * HOUR)
    assert (await desk.cli("wake", "account/7")).startswith("it will run")
    assert await desk.verdicts("parent") == []


async def test_replay_checks_a_key_and_its_requests(desk, bank, monkeypatch):
    monkeypatch.setitem(sys.modules, "bank_code", SimpleNamespace(functions=bank.functions))
    await bank.hold_up("retried")
    said = await desk.cli("replay", "bank_code:functions", "--finished")
    assert said == "3 replayed, 0 incompatible\n"
