"""What a worker says of beartype's import hook and an old store."""

import subprocess
import sys

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, result, start

ONE, TWO = Limit("one", at_once=1), Limit("two", at_once=1)


async def count() -> int:
    return 1


async def order(run):
    return await run.step("count", count)


@pytest.fixture
def job():
    with BlockingClient("sqlite:///:memory:") as client:
        yield client.job


class OldStore(MemoryDurable):
    kept = drop = None


@pytest.mark.parametrize("kind", [OldStore, MemoryDurable])
async def test_a_worker_names_the_limits_that_its_store_cannot_hold(kind, job, caplog):
    store = kind()
    functions = [
        workflow(order),
        workflow(order, name="held", limit=ONE),
        workflow(order, name="computed", limit=lambda: ONE),
        job(name="one_limit", limit=ONE)(count),
        job(name="with_rate", limit=(Limit("rate", per_second=1), ONE))(count),
        job(name="two_limits", limit=(ONE, TWO))(count),
    ]
    await start(store, "order/1")
    await Worker(store).settle(functions)
    assert await result(store, "order/1") == Finished(1)
    named = [message.split("'")[1] for message in caplog.messages]
    assert named == (["held", "computed", "two_limits"] if kind is OldStore else [])
    assert all("upgrade the store's package" in message for message in caplog.messages)


HOOK = """
from beartype import BeartypeConf, BeartypeDecorPlace
from beartype.claw import beartype_package

beartype_package("shop", conf=BeartypeConf({}))
from shop import order
print(hasattr(order, "start"))
"""
SHOP = """
from durable_flow import workflow

@workflow
async def order(run, number: int) -> int:
    return number
"""
REMEDY = "claw_decor_place_func=BeartypeDecorPlace.FIRST"


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["", REMEDY])
def test_a_workflow_that_beartype_replaces_gets_a_warning_with_the_remedy(tmp_path, setting):
    pytest.importorskip("beartype")
    (tmp_path / "shop.py").write_text(SHOP)
    command = [sys.executable, "-c", HOOK.format(setting)]
    ran = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert ran.stdout == f"{bool(setting)}\n"
    assert (REMEDY in ran.stderr) == (not setting)
