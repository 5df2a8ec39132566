"""The import name of a dependency is not its package's name, so the error names the extra."""

import runpy
import sys
from importlib.util import find_spec

import pytest


def test_a_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "opentelemetry", None)
    with pytest.raises(ModuleNotFoundError, match="with the extra telemetry"):
        runpy.run_path(find_spec("durable_console.telemetry").origin)
