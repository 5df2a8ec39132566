"""`durable upgrade --check` and `durable doctor` say what an upgrade of the engine needs."""

import asyncio
import json
import sys
from datetime import timedelta

import pytest
from click.testing import CliRunner

import durable_core
from durable_conformance.testing import MemoryDurable
from durable_console._cli.upgrade import upgrade
from durable_console.doctor import examined
from durable_core.history._engine_mark import NEEDS_LATER_RELEASE

MINUTE = timedelta(minutes=1)
CODE = """
async def fail() -> None:
    raise AssertionError("a step has run")

async def order(run):
    await run.step("audit", fail)
    await run.step("charge", fail)
    await run.awaiting("packed", bool)

async def patched(run):
    if await run.patched("audit"):
        await run.step("audit", fail)
    await run.step("charge", fail)
    await run.awaiting("packed", bool)

broken, mended, partial = {"order": order}, {"order": patched}, {"refund": order}
"""


@pytest.fixture
def check(tmp_path, monkeypatch):
    """The store has a new workflow, and a cancelled one that has charged."""
    (tmp_path / "upgraded_shop.py").write_text(CODE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("DURABLE_URL", url := f"sqlite:///{tmp_path}/shop.db")

    async def fill():
        async with durable_core.open(url) as store:
            for workflow in "order/new", "order/cancelled":
                await durable_core.start(store, workflow)
            holder = await store.checkpointer.claim("order/cancelled", MINUTE, MINUTE)
            await store.checkpointer.record(holder, "charge", None)
            await durable_core.cancel(store, "order/cancelled")
            await store.announce("web:7@0.14.0", 1, ["order"], MINUTE)

    async def records():
        async with durable_core.open(url) as store:
            return [await store.checkpointer.load(one.workflow) for one in await store.workflows()]

    asyncio.run(fill())
    before = asyncio.run(records())
    yield lambda name, *more: CliRunner().invoke(upgrade, [f"upgraded_shop:{name}", *more])
    assert asyncio.run(records()) == before
    sys.modules.pop("upgraded_shop", None)


def test_it_lists_what_needs_a_person_with_the_way_on(check):
    checked = check("broken", "--check")
    assert checked.exit_code == 1
    assert "order/cancelled: " in checked.stdout
    assert "run.patched" in checked.stdout
    assert checked.stdout.endswith("2 replayed, 1 needs a person\n")
    assert json.loads(check("broken", "--check", "--json").stdout)["workflow"] == "order/cancelled"


def test_it_passes_once_the_code_is_mended_and_names_the_older_workers(check):
    checked = check("mended", "--check")
    assert (checked.exit_code, checked.stdout) == (0, "2 replayed, 0 need a person\n")
    assert "'web:7@0.14.0' may be of release 0.14" in checked.stderr


def test_a_workflow_without_a_function_leaves_the_check_incomplete(check):
    checked = check("partial", "--check")
    assert checked.exit_code == 1
    assert "no function for order (2)" in checked.stderr


async def test_the_doctor_finds_what_waits_for_a_later_release_and_the_older_workers():
    store = MemoryDurable()
    await durable_core.start(store, "order/1")
    (turn,) = await store.begin(timedelta(0), MINUTE)
    await store.fail(turn, f"{NEEDS_LATER_RELEASE}, which has run it", MINUTE)
    await store.announce("web:7@0.14.0", 1, ["order"], MINUTE)
    bad = "\n".join(one.said for one in await examined(store) if one.verdict == "bad")
    assert "such as order/1. Start a worker of that release" in bad
    assert "'web:7@0.14.0' may be of release 0.14" in bad
