"""`durable replay` checks new code against the workflows in a store."""

import asyncio
import json
import sys
from importlib.metadata import version

import pytest
from click.testing import CliRunner

import durable_core
import durable_flow.runtime
from durable_console._cli import main

CODE = """
ran = []

async def do(what: str) -> str:
    ran.append(what)
    return what

async def order(run):
    await run.step("charge", do, "charge")
    return await run.awaiting("packed", bool)

async def renamed(run):
    await run.step("charge card", do, "charge")
    return await run.awaiting("packed", bool)

async def skipping(run):
    return False

async def other_result(run):
    return not await order(run)

current, broken, changed = {"order": order}, {"order": renamed}, {"order": other_result}
"""


@pytest.fixture
def durable(tmp_path, monkeypatch):
    (tmp_path / "replayed_shop.py").write_text(CODE)
    monkeypatch.syspath_prepend(tmp_path)
    shop, url = __import__("replayed_shop"), f"sqlite:///{tmp_path}/shop.db"

    async def fill():
        async with durable_core.open(url) as store:
            for workflow in "order/1", "order/10", "order/done", "refund/1":
                await durable_flow.runtime.start(store, workflow)
            await store.arrive("order/done", "packed", True)
            await durable_flow.runtime.Worker(store).settle(shop.order)

    asyncio.run(fill())
    shop.ran.clear()
    yield lambda *arguments: CliRunner().invoke(
        main, ["replay", *arguments], env={"DURABLE_URL": url, "DURABLE_APP": None}
    )
    del sys.modules["replayed_shop"]
    assert shop.ran == []


@pytest.mark.parametrize(
    ("arguments", "status", "said"),
    [
        (["replayed_shop:order"], 0, "2 replayed, 0 incompatible; no function for refund (1)"),
        (["replayed_shop:current", "--finished"], 0, "3 replayed, 0 incompatible"),
        (["replayed_shop:broken"], 1, "order/10: it makes the call 'charge card'"),
        (["replayed_shop:renamed", "order/1"], 1, "1 replayed, 1 incompatible"),
        (["replayed_shop:skipping", "order/"], 1, "order/1: a worker would hold it: HistoryLeft"),
        (["replayed_shop:changed", "--finished"], 1, "order/done: it returns a different result"),
        (["replayed_shop:order", "--limit", "1"], 0, "there are more"),
        (["replayed_shop:renamed"], 1, "nothing was checked"),
        (["replayed_shop:order", "ordre/"], 1, "no workflow whose id begins with ordre/"),
        (["replayed_shop:ran"], 1, "neither a workflow function"),
        (["replayed_shop"], 1, "takes module:attribute"),
        (["replayed_shop:nothing"], 1, "cannot be loaded"),
    ],
)
def test_the_exit_status_says_whether_the_code_fits(durable, arguments, status, said):
    ended = durable(*arguments)
    assert (ended.exit_code, said in ended.output) == (status, True), ended.output


@pytest.mark.skipif(version("click").startswith("8.1."), reason="its runner mixes in stderr")
def test_json_has_one_line_for_each_workflow(durable):
    lines = [
        json.loads(line) for line in durable("replayed_shop:broken", "--json").stdout.splitlines()
    ]
    assert [(line["workflow"], line["ok"], line["unread"]) for line in lines] == [
        ("order/1", False, ["charge"]),
        ("order/10", False, ["charge"]),
    ]
