"""The Postgres store held to the contract, as it is by default; `settings/` has every other
setting.
"""

from pathlib import Path

from conformance.harnesses import postgres
from durable_conformance import Conformance

GAPS = Path(__file__).with_name("gaps.toml")


class TestPostgres(Conformance):
    harness = postgres.PostgresHarness
    gaps = GAPS
