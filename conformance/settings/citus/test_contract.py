"""The Postgres store in the Citus layout, held to the contract."""

from pathlib import Path

import pytest

from conformance.harnesses import citus
from durable_conformance import Conformance, servers

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture(scope="module", autouse=True)
def _citus():
    try:
        servers.find("citus")
    except servers.NoServer:
        if not servers.may_be_missing("citus"):
            raise
        pytest.skip("needs a Postgres with the extension Citus, or Docker and testcontainers")


class TestCitus(Conformance):
    harness = citus.CitusHarness
    gaps = Path(__file__).parents[2] / "gaps.toml"
