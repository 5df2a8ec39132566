"""A worker of a supported release with one version of a workflow, beside this code with two."""

import subprocess
import sys

import pytest

from conformance.compatibility.cases import each_supported
from conformance.compatibility.releases import ROOT

pytestmark = [each_supported, pytest.mark.slow]

# Takes its actions in order. Prints each effect, and then the result or the state.
PROGRAM = """
import asyncio, sys
from durable_core import Cancelled
from durable_flow import workflow
from durable_flow.runtime import Worker, cancel, open, result, signal, start, status

async def do(effect: str) -> None:
    print(effect)

def order_of(name, **version):
    @workflow(name="order", **version)
    async def order(run):
        await asyncio.gather(run.step("a", do, name), run.step("b", do, name))
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.step("undo", do, f"undo-{name}")
            raise
        return name
    return order

async def main(url, *actions):
    old = order_of("v1")
    async with open(url) as store:
        known = {
            "start": lambda: start(store, "order/1"),
            "signal": lambda: signal(store, "order/1", "go", True),
            "cancel": lambda: cancel(store, "order/1"),
            "wake": lambda: store.scheduler.make_due("order/1"),
            "v1": lambda: Worker(store).settle([old]),
            "both": lambda: Worker(store).settle([old, order_of("v2", version=2)]),
        }
        for action in actions:
            await known[action]()
        ended = await result(store, "order/1")
        print(getattr(ended, "value", None) or (await status(store, "order/1")).state)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.fixture
def run(checkout, tmp_path, release):
    """Runs the program under the "old" or the "new" library."""
    environments = {
        "old": checkout(release).environment("durable-core", "durable-flow", "durable-sqlite"),
        "new": None,
    }

    def run(library, *actions):
        command = [sys.executable, "-c", PROGRAM, f"sqlite:///{tmp_path}/test.db", *actions]
        return subprocess.check_output(
            command, cwd=ROOT, env=environments[library], text=True
        ).split()

    return run


@pytest.mark.parametrize(
    ("action", "ending"), [("signal", ["v2"]), ("cancel", ["undo-v2", "finished"])]
)
def test_it_leaves_a_run_of_version_2(run, action, ending):
    assert run("new", "start", "both") == ["v2", "v2", "waiting"]
    assert run("old", action, "v1") == ["retrying"]
    assert run("new", "wake", "both") == ending


def test_its_runs_are_of_version_1(run):
    assert run("old", "start", "v1") == ["v1", "v1", "waiting"]
    assert run("new", "signal", "both") == ["v1"]
