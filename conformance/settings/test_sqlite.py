"""SQLite in two halves, held to the clauses that this touches."""

from pathlib import Path

import pytest

from conformance.harnesses.sqlite import SplitSqliteHarness
from conformance.settings.clauses import HALVES, only
from durable_conformance import Conformance

GAPS = Path(__file__).parents[1] / "gaps.toml"

pytestmark = pytest.mark.slow


@only(HALVES)
class TestSplitSqlite(Conformance):
    harness = SplitSqliteHarness
    gaps = GAPS
