"""The tutorial's commands print what the tutorial shows, kills included."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from durable_conformance.testing import simulate
from durable_flow import Finished
from examples.tests.effects import Effects
from examples.tests.terminal import output_until, pattern

TEXT = (Path(__file__).parents[2] / "docs/tutorial/first-workflow.md").read_text()
JOB, WORKFLOW = re.findall(r"^```python\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE)
ENQUEUED, RAN, JOB_KILLED, JOB_REPEATED, KILLED, RESUMED, BROKEN, MENDED = re.findall(
    r"^```console\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE
)
KILL = " & sleep 5; kill -9 $!"

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(at_root, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DURABLE_URL", re.search(r"export DURABLE_URL=(\S+)", TEXT)[1])
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


def follow(block, code):
    """Runs the commands of a block on `code`, and compares what the last one prints."""
    lines = [line for line in block.splitlines() if not line.startswith("$ export")]
    *earlier, command = [line.removeprefix("$ ") for line in lines if line.startswith("$")]
    shown = [line for line in lines if not line.startswith("$")]
    kills = command.endswith(KILL)
    # The packing outlasts a kill however late it comes, and otherwise takes no time.
    Path("shop.py").write_text(code.replace("sleep(10)", "sleep(600)" if kills else "sleep(0)"))
    for one in earlier:
        subprocess.run(shlex.split(one), timeout=120, check=True)
    printed = output_until(command.removesuffix(KILL), shown[-1], kills=kills)
    assert re.search(r"[\s\S]*".join(map(pattern, shown)), "\n".join(printed)), printed
    assert charges(printed) == charges(shown)


def charges(lines):
    return [line for line in lines if line.startswith("charging")]


def test_a_job_runs_and_starts_over_after_a_kill():
    for block in ENQUEUED, RAN, JOB_KILLED, JOB_REPEATED:
        follow(block, JOB)


def test_a_workflow_resumes_after_a_kill():
    follow(KILLED, JOB + WORKFLOW)
    follow(RESUMED, JOB + WORKFLOW)
    history = subprocess.check_output(["durable", "show", "order/42"], text=True, timeout=120)
    assert "a parcel for Linus" in history


def test_a_corrected_workflow_resumes():
    follow(BROKEN, JOB.replace("parcel for {customer}", "parcel for {custmer}") + WORKFLOW)
    follow(MENDED, JOB + WORKFLOW)


async def test_the_workflow_charges_and_ships_once_under_faults():
    shop = {"__name__": "shop"}
    exec(JOB.replace("sleep(10)", "sleep(0)") + WORKFLOW, shop)

    async def scenario(sim):
        effects = Effects(shop, keyed=["charge", "ship"])
        await shop["order"].start(sim.store, 1, "Ada")
        if await sim.run(until="order/1") == Finished("a parcel for Ada"):
            assert effects.standing == {"charge": 1, "ship": 1}
        else:
            assert sim.cancelled
            assert effects.standing["ship"] <= effects.standing["charge"] <= 1

    await simulate(scenario, [shop["order"]])
