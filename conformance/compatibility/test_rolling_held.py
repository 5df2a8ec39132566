"""A worker of a supported release continues a workflow that this code has held."""

import subprocess
import sys

import pytest

from conformance.compatibility.cases import each_supported
from conformance.compatibility.releases import ROOT

pytestmark = [each_supported, pytest.mark.slow]

# Takes its actions in order. Prints each effect, and then the result or why there is none.
PROGRAM = """
import asyncio, sys
from durable_flow.runtime import Worker, open, result, revive, signal, start, status

async def do(effect: str) -> None:
    print(effect)

async def pack(run) -> None:
    await run.step("wrap", do, "wrap")

async def main(url, name, *actions):
    async def order(run):
        await run.step("pack", pack, run)
        await run.step(name, do, name)
        await run.awaiting("go", bool)
        await run.step("ship", do, "ship")
        return "shipped"

    async with open(url) as store:
        known = {
            "start": lambda: start(store, "order/1"),
            "signal": lambda: signal(store, "order/1", "go", True),
            "wake": lambda: store.scheduler.make_due("order/1"),
            "force": lambda: revive(store, "order/1", force=True),
            "work": lambda: Worker(store).settle([order]),
        }
        for action in actions:
            await known[action]()
        ended = await result(store, "order/1")
        reason = (await status(store, "order/1")).reason or "waiting"
        print(ended.value if ended else reason.partition(":")[0])

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.fixture
def run(checkout, tmp_path, release):
    """Runs the program under the "old" or the "new" library, with a name for its second step."""
    environments = {
        "old": checkout(release).environment("durable-core", "durable-flow", "durable-sqlite"),
        "new": None,
    }

    def run(library, *arguments):
        command = [sys.executable, "-c", PROGRAM, f"sqlite:///{tmp_path}/test.db", *arguments]
        return subprocess.check_output(
            command, cwd=ROOT, env=environments[library], text=True
        ).split()

    return run


@pytest.mark.parametrize("first", ["old", "new"])
def test_a_rollback_of_the_code_and_the_library_mends_it(run, first):
    assert run(first, "charge", "start", "work") == ["wrap", "charge", "waiting"]
    assert run("new", "bill", "signal", "work") == ["HistoryLeft"]
    assert run("old", "charge", "wake", "work") == ["ship", "shipped"]


def test_the_release_goes_on_after_a_forced_retry(run):
    run("old", "charge", "start", "work")
    assert run("new", "bill", "wake", "work") == ["HistoryLeft"]
    assert run("new", "bill", "force", "work") == ["bill", "waiting"]
    assert run("old", "bill", "signal", "work") == ["ship", "shipped"]
