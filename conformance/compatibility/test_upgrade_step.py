"""The command that the manual gives for programs of release 0.16 does what the manual says."""

import shutil
import subprocess
import sys

import pytest

from conformance.compatibility.releases import ROOT
from conformance.compatibility.upgrade_step import COMMAND, upgrade

# Each names the full engine, or something that only the runtime has.
MOVED = """\
import durable_core
import durable_core as client
import asyncio, durable_core, sys
import durable_core.events
from durable_core import Retry, Run, cancel, errors
from durable_core.client import Store
from durable_core.events import PassEnded
from durable_core.execution import Sleeping
from durable_core.history import children
from durable_core.history.reader import Reader
from durable_core.hooks.attempt import StepPolicy
from durable_core.run.current import current_run
from durable_core.worker import Worker
assert durable_core.errors.Fenced is errors.Fenced and durable_core.keys.OUTCOME
assert durable_core.start is client.start and durable_core.events.PassEnded is PassEnded
assert durable_core.Worker is Worker and hasattr(Run, "child") and vars(durable_core)
assert __import__("pkgutil").resolve_name("durable_core.cancel") is cancel
"""
STAYING = """\
import durable_core.backend.drivers as drivers
import durable_core.keys as keys
import durable_core.simulation
from durable_core.backend import crossings
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import JsonCodec
from durable_core.contract import Durable
from durable_core.errors import Fenced
from durable_core.frozen import *
from durable_core.history.sealing import Sealer
from durable_core.keys import OUTCOME
from durable_core.parsing import parsed
from durable_flow import workflow
names = "durable_core", 'durable_core', "durable_core.errors:Fenced", "WARNING:durable_core: lost"
"""


def test_the_step_leaves_the_modules_that_stay_and_the_name_of_the_logger():
    assert upgrade(STAYING) == STAYING


def test_a_program_runs_after_the_step():
    assert "durable_core" not in upgrade(MOVED)
    subprocess.run([sys.executable, "-c", upgrade(MOVED + STAYING)], check=True)


@pytest.mark.skipif(not shutil.which("perl"), reason="the command needs perl")
def test_the_command_makes_the_step(tmp_path):
    program = tmp_path / "shop.py"
    program.write_text(MOVED + STAYING)
    script = f"git init --quiet && git add shop.py && {COMMAND}"
    subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True)
    assert program.read_text() == upgrade(MOVED + STAYING)


def test_the_manual_has_the_command():
    assert COMMAND in (ROOT / "docs/reference/upgrading.md").read_text("utf-8").splitlines()
