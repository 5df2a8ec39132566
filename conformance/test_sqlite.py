"""The SQLite store held to the contract; `settings/` has it in two halves."""

from pathlib import Path

import pytest

from conformance.harnesses.sqlite import SqliteHarness
from durable_conformance import Conformance

pytestmark = pytest.mark.slow

GAPS = Path(__file__).with_name("gaps.toml")


class TestSqlite(Conformance):
    harness = SqliteHarness
    gaps = GAPS
