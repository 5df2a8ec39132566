"""The Postgres store held to the contract, as it is by default; `settings/` has every other
setting.
"""

from pathlib import Path

import pytest

from conformance.harnesses import postgres
from durable_conformance import Conformance, check

pytestmark = pytest.mark.slow

GAPS = Path(__file__).with_name("gaps.toml")


class TestPostgres(Conformance):
    harness = postgres.PostgresHarness
    gaps = GAPS


def test_a_transactional_step_loses_the_reply_to_its_commit(monkeypatch):
    """The suite's wire passes a bare COMMIT, which does not name the schema."""
    monkeypatch.setattr(postgres.PostgresHarness, "wire_pattern", b"COMMIT")
    (result,) = check(postgres.PostgresHarness, only="nor_applies_an_effect_twice").results
    assert result.verdict == "held", str(result)
