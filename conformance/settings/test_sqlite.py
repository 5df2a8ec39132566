"""SQLite in two halves, held to the contract: with `-m nightly`."""

from pathlib import Path

import pytest

from conformance.harnesses.sqlite import SplitSqliteHarness
from durable_conformance import Conformance

GAPS = Path(__file__).parents[1] / "gaps.toml"

pytestmark = pytest.mark.nightly


class TestSplitSqlite(Conformance):
    harness = SplitSqliteHarness
    gaps = GAPS
