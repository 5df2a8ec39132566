"""The commands that load code take functions that are written for core's engine."""

import asyncio
import subprocess
import sys

import pytest

import durable_core
from durable_core import Finished

CODE = """
import asyncio
import durable_core
from durable_core import Run

async def charge() -> int:
    return 5

async def order(run: Run) -> int:
    cents = await run.step("charge", charge)
    await run.awaiting("packed", bool)
    return cents

async def begin():
    async with durable_core.open("sqlite:///shop.db") as store:
        await durable_core.start(store, "order/1")
        await durable_core.Worker(store).settle([order])

if __name__ == "__main__":
    asyncio.run(begin())
"""
STORE = "--store", "sqlite:///shop.db"


def python(*arguments):
    ended = subprocess.run(
        [sys.executable, *arguments], capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def durable(*arguments):
    return python("-m", "durable_console", *arguments, *STORE)


async def result():
    async with durable_core.open("sqlite:///shop.db") as store:
        return await durable_core.result(store, "order/1", int)


@pytest.mark.slow
def test_the_commands_go_on_with_a_workflow_of_core(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(CODE)
    python("shop.py")
    assert "1 replayed, 0 incompatible" in durable("replay", "shop:order")
    assert "packed" in durable("show", "order/1")
    durable("answer", "order/1", "packed", "true")
    durable("worker", "shop:order", "--burst")
    assert asyncio.run(result()) == Finished(5)


@pytest.mark.slow
def test_the_command_starts_without_an_engine():
    modules = python("-c", "import sys, durable_console._cli; print(*sys.modules)").split()
    engines = "durable_core.run", "durable_flow.runtime.run", "durable_flow.runtime._engine"
    assert set(engines).isdisjoint(modules)
