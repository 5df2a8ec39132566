"""When a command asks: by the same rule as the console, but a script need not repeat itself."""

import os
import pty
import subprocess
import sys
from datetime import timedelta

import pytest
from bank import Bank
from desk import Desk, text_of
from outage import Outage

import durable_core
from asking import ask
from durable_flow import BlockingClient
from durable_flow.runtime import start, status
from durable_flow.schedule import schedule


def in_terminal(url, line, answer):
    ours, theirs = pty.openpty()
    with open(ours, "wb", buffering=0) as keyboard, open(theirs, "rb") as terminal:
        keyboard.write(f"{answer}\n".encode())
        return subprocess.run(
            [sys.executable, "-m", "durable_console", *line.split()],
            env={**os.environ, "DURABLE_URL": url},
            stdin=terminal,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )


async def test_a_script_needs_yes_for_a_retry_that_a_deadline_turns_into_a_cancel(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store)
    await start(desk.store, "shipment/1", deadline=timedelta(hours=1))
    await outage.fail("shipment/2")
    desk.clock.advance(timedelta(hours=2))
    assert "This drops work." in await desk.cli("retry", "shipment/1")
    assert "retried 1" in await desk.cli("retry", "shipment/2")
    assert [await outage.state(f"shipment/{number}") for number in (1, 2)] == ["failed", "due"]


async def test_so_it_does_for_a_result_that_a_deadline_turns_into_a_cancel(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store)
    await start(desk.store, "lost/1", deadline=timedelta(hours=1))
    await outage.fail("lost/1", cut_off=["pay"])
    desk.clock.advance(timedelta(hours=2))
    supply = "supply", "lost/1", "pay", '"paid"', "--safe"
    assert "pass --yes" in await desk.cli(*supply)
    assert await outage.state("lost/1") == "failed"
    assert "will be cancelled" in await desk.cli(*supply, "--yes")


async def test_a_trigger_names_the_run_that_it_would_cancel(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store)
    await schedule(desk.store, "waits", "0 3 * * *", missed="last", overlap="cancel")
    assert "requested the run" in await desk.cli("schedule", "trigger", "waits")
    await outage.work()
    [run] = await desk.store.workflows(prefix="waits/")
    question = f"Trigger waits, and cancel {run.workflow}?"
    assert question in await desk.cli("schedule", "trigger", "waits")
    assert question in text_of((await ask(desk.site, "/trigger-schedule", {"name": "waits"})).text)
    await outage.work()
    assert await outage.state(run.workflow) == "waiting"
    await desk.cli("schedule", "trigger", "waits", "--yes")
    await outage.work()
    assert await outage.state(run.workflow) == "finished"


async def test_a_fork_names_the_children_that_it_starts_again(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store)
    outage.down.clear()
    await outage.fail("batch/1", 2)
    form = {"workflow": "batch/1", "step": "send 0", "new": "batch/2"}
    assert "It repeats 'send 0', 'send 1'." in text_of((await ask(desk.site, "/fork", form)).text)


async def test_a_skip_shows_the_message_that_it_drops(monkeypatch):
    desk = Desk(monkeypatch)
    await Bank(desk.store).hold_up("before")
    [request] = await desk.store.workflows(state="failed")
    for command in "cancel", "delete":
        said = await desk.cli(command, request.workflow, "--dry-run")
        assert 'Its message: Deposit {"cents": 20, "memo": "before"}' in said


@pytest.mark.slow
async def test_a_person_is_asked_before_a_result_is_recorded(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url) as store:
        await Outage(store).fail("lost/1", cut_off=["pay"])
        declined = in_terminal(url, 'supply lost/1 pay "paid" --safe', "n")
        assert "This cannot be undone." in declined.stderr
        assert "Record \"paid\" as the result of 'pay' of lost/1?" in declined.stdout
        assert (declined.returncode, (await status(store, "lost/1")).state) == (1, "failed")
        accepted = in_terminal(url, 'supply lost/1 pay "paid" --safe', "y")
        assert (accepted.returncode, (await status(store, "lost/1")).state) == (0, "due")


@pytest.mark.slow
def test_a_person_is_asked_before_a_job_is_withdrawn(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:

        @client.job(name="mail")
        async def mail() -> None: ...

        mail.options(key=7).delay()
        queued = client.call(lambda store: status(store, "mail/7"))
        declined = in_terminal(url, "withdraw mail/7", "n")
        assert (declined.returncode, "This drops work." in declined.stderr) == (1, True)
        assert client.call(lambda store: status(store, "mail/7")) == queued
        assert "is withdrawn" in in_terminal(url, "withdraw mail/7", "y").stdout
