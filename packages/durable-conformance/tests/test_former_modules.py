"""The module paths of the releases import, without a warning."""

import importlib

import pytest

FORMER = {
    "bench": "Bench",
    "case": "cases",
    "child": "EffectOf",
    "engine": "Session",
    "expect": "Broken",
    "explained": "explained",
    "gaps": "Gaps",
    "machine": "driven",
    "processes": "Process",
    "pytest_class": "Conformance",
    "races": "raced",
    "report": "Report",
    "run": "check",
    "watchdog": "Watchdog",
}


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("module", "name"), FORMER.items())
def test_a_former_path_offers_what_it_did(module, name):
    """`conformance/compatibility/test_surface.py` compares every name with the releases."""
    found = getattr(importlib.import_module(f"durable_conformance.{module}"), name)
    assert found.__module__.startswith("durable_conformance._")
