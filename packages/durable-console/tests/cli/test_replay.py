"""`durable replay` checks new code against the workflows in a store."""

import asyncio
import json
import os
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest
from click.testing import CliRunner

import durable_core
import durable_flow.runtime
from durable_console._cli import main
from durable_flow.schedule import pause, schedule

CODE = """
ran = []
CENTS = 5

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

async def refund(run):
    return await order(run)

both = [order, refund]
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
        (["replayed_shop:order", "replayed_shop:refund"], 0, "3 replayed, 0 incompatible"),
        (["replayed_shop:both"], 0, "3 replayed, 0 incompatible"),
        (["replayed_shop:refund", "replayed_shop:broken"], 1, "3 replayed, 2 incompatible"),
        (["replayed_shop:order"], 1, "2 replayed, 0 incompatible; no function for refund (1)"),
        (["replayed_shop:order"], 1, "would not finish refund (1)"),
        (["replayed_shop:order", "--ignore", "refund"], 0, "2 replayed, 0 incompatible\n"),
        (["replayed_shop:current", "--prefix", "ord", "--finished"], 0, "3 replayed, 0 incomp"),
        (["replayed_shop:broken"], 1, "order/10: it makes the call 'charge card'"),
        (["replayed_shop:renamed", "order/1"], 1, "1 replayed, 1 incompatible"),
        (["replayed_shop:skipping", "order/"], 1, "order/1: a worker would hold it: HistoryLeft"),
        (["replayed_shop:changed", "--finished"], 1, "order/done: it returns a different result"),
        (["replayed_shop:order", "--limit", "1"], 0, "there are more"),
        (["replayed_shop:renamed"], 1, "nothing was checked"),
        (["replayed_shop:order", "ordre/"], 1, "no workflow whose id begins with ordre/"),
        (["replayed_shop:both", "--queue", "mial"], 1, "other queues have 3 runs of this code"),
        (["replayed_shop:renamed", "--queue", "new"], 0, "0 replayed, 0 incompatible"),
        (["replayed_shop:CENTS"], 1, "name a workflow, a list or dict of them, or a module"),
        (["replayed_shop"], 1, "has no workflows"),
        (["replayed_shop:nothing"], 1, "has no attribute 'nothing'"),
        ([], 2, "name the modules"),
    ],
)
def test_the_exit_status_says_whether_the_code_fits(durable, arguments, status, said):
    ended = durable(*arguments)
    assert (ended.exit_code, said in ended.output) == (status, True), ended.output


def test_an_active_schedule_needs_its_function(durable, tmp_path: Path) -> None:
    async def fill() -> None:
        async with durable_core.open(f"sqlite:///{tmp_path}/shop.db") as store:
            for name in "order", "report", "paused":
                await schedule(store, name, "0 3 * * *", key=1)
            await pause(store, "paused/1")
        async with durable_core.open(f"sqlite:///{tmp_path}/shop.db", queue="mail") as store:
            await durable_flow.runtime.start(store, "refund/2")

    asyncio.run(fill())
    ended = durable("replayed_shop:both")
    assert (ended.exit_code, "the schedules of report (1):" in ended.output) == (1, True)
    assert durable("replayed_shop:both", "--ignore", "report").exit_code == 0
    assert durable("replayed_shop:both", "--queue", "mail").exit_code == 0


@pytest.mark.skipif(version("click").startswith("8.1."), reason="its runner mixes in stderr")
def test_json_has_one_line_for_each_workflow(durable):
    lines = [
        json.loads(line) for line in durable("replayed_shop:broken", "--json").stdout.splitlines()
    ]
    assert [(line["workflow"], line["ok"], line["unread"]) for line in lines] == [
        ("order/1", False, ["charge"]),
        ("order/10", False, ["charge"]),
    ]


APPLICATION = """
import asyncio
from dataclasses import dataclass
from durable_flow import CurrentRequest, Run, entity, workflow

asyncio.run(asyncio.sleep(0))  # which no running event loop would allow

@dataclass
class Wallet:
    FIELD: int = 0

@entity(steps=False)
def wallet(request: CurrentRequest, deposit: int, state: Wallet) -> None:
    state.FIELD += deposit

@workflow
async def order(run: Run) -> None:
    await run.awaiting("packed", bool)
"""
SETTINGS = """
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}
"""
FILL = """
import asyncio, durable_core
from durable_flow.runtime import Worker, start
from shop.workflows import order, wallet

async def fill():
    async with durable_core.open("sqlite:///shop.db") as store:
        await wallet.send(store, 1, 900, once=1)
        await order.start(store, 1)
        await start(store, "deleted/1")
        await Worker(store).settle({"order": order, "wallet": wallet, "deleted": nothing})
        await start(store, "order:on_failure/1/1")  # for which a worker makes the function

async def nothing(run): ...

asyncio.run(fill())
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_django", [False, True], ids=["a module", "a Django project"])
def test_it_checks_all_that_a_worker_would_run(tmp_path: Path, is_django: bool) -> None:
    def python(*arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "DURABLE_URL": "sqlite:///shop.db", **variables}
        command = [sys.executable, *arguments]
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120
        )

    def replay(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = "-P", "-c", "from durable_console._cli import main; main()", "replay", *arguments
        if is_django:
            return python(*command, DJANGO_SETTINGS_MODULE="settings", DURABLE_URL="other.db")
        return python(*command, "shop.workflows")

    if is_django:
        pytest.importorskip("django")
    (tmp_path / "settings.py").write_text(SETTINGS)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    code = tmp_path / "shop/workflows.py"
    code.write_text(APPLICATION.replace("FIELD", "cents"))
    filled = python("-c", FILL)
    assert filled.returncode == 0, filled.stderr
    same = replay("--finished")
    assert same.returncode == 0, same.stderr
    assert same.stdout == "3 replayed, 0 incompatible; no function for deleted (1)\n"

    code.write_text(APPLICATION.replace("FIELD", "balance"))
    renamed = replay()
    assert (renamed.returncode, 'renamed={"cents": "balance"}' in renamed.stdout) == (1, True)
    assert "typed.db" in replay("--store", "sqlite:///typed.db").stderr
