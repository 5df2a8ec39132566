"""The Postgres store in the Citus layout, held to the contract: with `-m slow`."""

from pathlib import Path

import pytest

from conformance.harnesses import citus
from durable_conformance import Conformance

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


class TestCitus(Conformance):
    harness = citus.CitusHarness
    gaps = Path(__file__).parents[1] / "gaps.toml"
