"""The module paths of the releases still import."""

import importlib
import sys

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


@pytest.mark.parametrize(("module", "name"), [("door", "Conformance"), ("linear", "explained")])
def test_a_path_that_only_the_first_release_had_warns(module, name):
    path = f"durable_conformance.{module}"
    sys.modules.pop(path, None)
    with pytest.warns(DeprecationWarning, match=f"{path} is deprecated"):
        assert callable(getattr(importlib.import_module(path), name))
