"""The former path of a module can be imported while another thread imports it, or its package."""

import importlib.util
import sys
from importlib.machinery import PathFinder

import pytest

# A former path in each distribution, and a name in that module
FORMER = {
    "durable_conformance.expect": "Broken",
    "durable_console.cli": "main",
    "durable_core.urls": "normalize",
    "durable_flow._plan": "Plan",
    "durable_postgres.schema": "migrations",
    "durable_redis.schema": "Layout",
    "durable_sqlite.schema": "Unmigrated",
}


class Paused(Exception):
    """Where a first import is slow, and other threads run."""


@pytest.mark.parametrize("path", FORMER)
def test_a_package_finds_its_former_modules_before_it_imports_anything(path):
    """The import of a submodule does not wait for a package that is being imported."""

    def pause(*_):
        raise Paused

    name = path.partition(".")[0]
    origin = importlib.import_module(name).__file__
    spec = importlib.util.spec_from_file_location(name, origin)
    package = importlib.util.module_from_spec(spec)
    package.__builtins__ = {"__import__": pause}
    with pytest.raises(Paused):
        spec.loader.exec_module(package)
    assert PathFinder.find_spec(path, package.__path__) is not None


@pytest.mark.parametrize(("path", "name"), FORMER.items())
def test_a_thread_that_holds_the_replaced_module_finds_the_names(path, name, monkeypatch):
    """That is what `from path import name` gets after it has waited for another thread."""
    current = importlib.import_module(path)
    spec = PathFinder.find_spec(path, sys.modules[path.partition(".")[0]].__path__)
    replaced = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, path, replaced)
    spec.loader.exec_module(replaced)
    assert getattr(replaced, name) is getattr(current, name)
