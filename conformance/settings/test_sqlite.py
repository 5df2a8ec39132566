"""SQLite in two halves, and on a coarse clock, held to the contract: with `-m nightly`."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from conformance.harnesses.sqlite import SplitSqliteHarness
from durable_conformance import Conformance

GAPS = Path(__file__).parents[1] / "gaps.toml"

pytestmark = pytest.mark.nightly


class TestSplitSqlite(Conformance):
    harness = SplitSqliteHarness
    gaps = GAPS


@pytest.mark.timeout(1200)
def test_the_contract_holds_on_a_clock_that_ticks_every_16_ms():
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).with_name("coarse_clock"))}
    suite = GAPS.with_name("test_sqlite.py")
    subprocess.run([sys.executable, "-m", "pytest", "-m", "", suite], env=environment, check=True)
