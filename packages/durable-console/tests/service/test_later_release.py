"""A history that a later release has written is never misread in silence."""

import asyncio
import json
import sys
from datetime import timedelta

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console._cli import main
from durable_console._cli.tables import doing
from durable_console._service.recovery.advice import advise
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow._recovery.families import Families
from durable_flow.fork import fork
from durable_flow.runtime import Run, Worker, start, status

RECORDS = {
    "charge": 7,
    "life:order:1": {"order": [{"engine": 2, "after": 2}]},
    "life:end:0:approved": ["value", None],
    "ship": 8,
}
REFUSAL = r"'order/1' was written by a later release.*upgrade"


@workflow
async def order(run: Run) -> None:
    await run.awaiting("approved", bool)


async def marked(store):
    await start(store, "order/1")
    for key, value in RECORDS.items():
        await store.checkpointer.supply("order/1", key, value)
    await Worker(store).settle({"order": order})
    return store


@pytest.mark.parametrize("before", ["charge", "ship"])
async def test_a_fork_is_refused_on_either_side_of_the_mark(before):
    store = await marked(MemoryDurable())
    with pytest.raises(Misconfigured, match=REFUSAL):
        await fork(store, "order/1", "order/2", before=before)
    assert not await store.checkpointer.load("order/2")


async def test_its_calls_are_not_listed():
    with pytest.raises(Misconfigured, match=REFUSAL):
        await order.calls(await marked(MemoryDurable()), "1")


@pytest.mark.parametrize("page", ["/workflow?id=order/1", "/list"])
async def test_the_pages_say_so(page):
    site = console(await marked(MemoryDurable()))
    assert "later release" in (await ask(site, page)).text


@pytest.mark.parametrize("state", ["retrying", "due"])
async def test_a_list_says_so_also_once_it_is_due_again(state):
    clock = ManualClock()
    store = await marked(MemoryDurable(clock=clock))
    if state == "due":
        clock.advance(timedelta(minutes=1))
    one = await status(store, "order/1")
    assert one.state == state
    assert "later release" in doing(one, await store.scheduler.now())
    assert "later release" in (await ask(console(store), "/list")).text


@pytest.fixture
def later_shop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Gives this module a name that a command accepts."""
    monkeypatch.setitem(sys.modules, "later_shop", sys.modules[__name__])


@pytest.mark.usefixtures("later_shop")
def test_the_commands_say_so(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def fill():
        async with durable_core.open(url) as store:
            await marked(store)

    def output(*command):
        return CliRunner().invoke(main, command, env={"DURABLE_URL": url}).output

    asyncio.run(fill())
    assert "warning: It was written by a later release" in output("show", "order/1")
    assert "later release" in json.loads(output("show", "order/1", "--json"))["warning"]
    assert "later release" in output("list")
    assert "upgrade this installation to replay it" in output("replay", "later_shop:order")


@pytest.mark.usefixtures("later_shop")
def test_replay_checks_the_other_workflows_and_does_not_pass(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def fill():
        async with durable_core.open(url) as store:
            await start(store, "order/2")
            await marked(store)

    asyncio.run(fill())
    ended = CliRunner().invoke(main, ["replay", "later_shop:order"], env={"DURABLE_URL": url})
    assert "1 replayed, 0 incompatible" in ended.output
    assert "a later release has run 1 more" in ended.output
    assert ended.exit_code != 0


async def test_no_retry_of_it_is_advised_or_counts_as_safe():
    store = MemoryDurable()
    await start(store, "order/1")
    (turn,) = await store.begin(timedelta(0), timedelta(minutes=1))
    for key, value in RECORDS.items():
        await store.checkpointer.supply("order/1", key, value)
    await store.fail(turn, "ConnectionError: down", None)
    recovery = await advise(Families(store), await status(store, "order/1"))
    assert recovery.actions == []
    (caution,) = recovery.cautions
    assert "later release" in caution.said
