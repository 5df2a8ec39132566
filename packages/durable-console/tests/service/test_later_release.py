"""A history that a later release has written is never misread in silence."""

import asyncio
import json

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.testing import MemoryDurable
from durable_console._cli import main
from durable_core import Run, Worker, start
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.fork import fork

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
    assert "upgrade this installation to replay it" in output("replay", f"{__name__}:order")
