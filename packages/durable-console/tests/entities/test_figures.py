"""The figures of an entity are those of its messages."""

import json
from datetime import timedelta

import pytest
from bank import HOUR
from desk import text_of

from durable_console._service.run_history import runs
from durable_flow import workflow
from durable_flow.runtime import Worker


async def figures(desk, name):
    return json.loads(await desk.cli("runs", name, "--json"))


async def book(desk, bank, keys):
    """The ledger has no state, so the line of each key finishes too."""
    for key in keys:
        await bank.ledger.send(desk.store, key, 5, once="first")
        await bank.work(timedelta(seconds=1))


async def test_a_key_that_has_finished_is_no_run(desk, bank):
    await book(desk, bank, range(5))
    found = await figures(desk, "ledger")
    assert (found["finished"], found["total"]) == (5, 5)
    page = text_of(await desk.page("runs?name=ledger"))
    assert "5 runs have ended" in page
    assert "ArgumentsRequestEnqueued" in page


async def test_a_key_is_no_run_among_very_many(desk, bank, monkeypatch):
    monkeypatch.setattr(runs, "_MOST_LISTED", 10)
    monkeypatch.setattr(runs, "MOST_RUNS", 3)
    await book(desk, bank, range(8))
    found = await figures(desk, "ledger")
    assert [run["workflow"] for run in found["runs"]] == [f"ledger/{n}/first" for n in (7, 6, 5)]
    assert "of more than 4 that have ended" in await desk.cli("runs", "ledger")


async def test_twin_runs_of_a_workflow_with_slashes_all_count(desk):
    @workflow
    async def report(run) -> None: ...

    for key in "7", "7/a":
        await report.start(desk.store, key)
    await Worker(desk.store).settle([report])
    assert (await figures(desk, "report"))["finished"] == 2


@pytest.mark.parametrize("name", ["account", "ledger"], ids=["with a step", "without"])
async def test_a_request_has_waited_since_its_message_arrived(desk, bank, name):
    await bank.deposit("first", 5)
    await bank.ledger.send(desk.store, 7, 5, once="first")
    await bank.work(3 * HOUR)
    assert (await figures(desk, name))["median_wait"] == (3 * HOUR).total_seconds()
    assert "enqueued 3 h ago, waited 3 h" in await desk.cli("show", f"{name}/7/first")
    assert "Waited3 h" in text_of(await desk.page(f"workflow?id={name}/7/first"))


async def test_the_time_in_which_a_request_has_failed_is_no_wait(desk, bank):
    await bank.hold_up("before")
    bank.down.clear()
    desk.clock.advance(3 * HOUR)
    await desk.cli("retry", "account/7/bad")
    await bank.work()
    waits = {run["workflow"]: run["waited"] for run in (await figures(desk, "account"))["runs"]}
    assert (waits["account/7/bad"], waits["account/7/next"]) == (0, (3 * HOUR).total_seconds())


async def test_a_timer_has_waited_since_it_was_due(desk, bank):
    await bank.deposit("first", 5)
    await bank.work()
    await bank.work(241 * HOUR)
    assert (await figures(desk, "account"))["runs"][0]["waited"] == HOUR.total_seconds()
