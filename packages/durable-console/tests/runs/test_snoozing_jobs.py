"""What the CLI and the console show of a job that snoozes, and how they end the snooze."""

import asyncio
from datetime import timedelta

import pytest
from click.testing import CliRunner
from desk import text_of

import durable_core
import durable_flow.runtime
from durable_console._cli import main
from durable_flow import BlockingClient, Retry, Snooze, Worker, current_job

HOUR = timedelta(hours=1)


def polling(calls, *, fails_first=False):
    @BlockingClient("memory://").job(name="poll", retry=Retry())
    async def poll():
        calls.append(current_job().attempt)
        raise OSError("down") if fails_first and len(calls) == 1 else Snooze(5 * HOUR)

    return poll.workflow


@pytest.fixture(params=[False, True], ids=["new", "after a failure"])
async def snoozing(desk, request):
    """Returns a function that runs a worker, and returns the attempts that it has made."""
    calls = []
    poll = polling(calls, fails_first=request.param)

    async def work():
        before = len(calls)
        await Worker(desk.store).settle([poll])
        desk.clock.advance(timedelta(seconds=2))
        return calls[before:]

    await poll.start(desk.store, 1, {})
    await work()
    await work()
    return work


async def test_each_view_says_until_when(desk, snoozing):
    due = (await durable_flow.runtime.status(desk.store, "poll/1")).due
    for said in await desk.cli("show", "poll/1"), await desk.cli("list"):
        assert f"{due:%H:%M}" in said.partition("snoozes until")[2].splitlines()[0]
    for path in "workflow?id=poll/1", "list":
        assert "snoozes until" in text_of(await desk.page(path))


async def test_its_page_says_since_when(desk, snoozing):
    desk.clock.advance(6 * HOUR)
    assert await snoozing()
    for said in await desk.cli("show", "poll/1"), text_of(await desk.page("workflow?id=poll/1")):
        assert "first snoozed 6 h ago" in said


async def test_a_snooze_is_no_time_in_the_queue(desk, snoozing):
    assert "waited" not in await desk.cli("show", "poll/1")


async def test_retry_ends_one_snooze(desk, snoozing):
    assert "its snooze is over" in await desk.cli("retry", "poll/1")
    assert len(await snoozing()) == 1
    await desk.cli("wake", "poll/1")
    assert await snoozing() == []


async def test_the_page_has_a_button_for_that(desk, snoozing):
    await desk.submit(await desk.page("workflow?id=poll/1"), "revive")
    assert len(await snoozing()) == 1


@pytest.mark.parametrize("command", ["wake poll/1", "retry --all --yes", "retry poll/1 --dry-run"])
async def test_other_commands_leave_the_snooze(desk, snoozing, command):
    assert "Error" not in await desk.cli(*command.split())
    assert await snoozing() == []


@pytest.mark.slow
async def test_on_each_store_only_retry_reaches_a_job_in_another_queue(url):
    calls = []
    poll = polling(calls)
    async with durable_core.open(url, queue="mail") as store:
        await poll.start(store, 1, {})
        await Worker(store).settle([poll])
        for command, expected in ("wake", [1]), ("retry", [1, 1]), ("wake", [1, 1]):
            words = [command, "poll/1"]
            ran = await asyncio.to_thread(CliRunner().invoke, main, words, env={"DURABLE_URL": url})
            assert ran.exit_code == 0, ran.output
            await Worker(store).settle([poll])
            assert calls == expected
