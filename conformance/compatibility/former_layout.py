"""Lets the programs of `conformance` run with a release whose core has the full engine.

They import `durable_flow.runtime`, which is `durable_core` up to release 0.16. Importing the
package `conformance` is enough to make the first name stand for the second.
"""

import sys
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

_RUNTIME = "durable_flow.runtime"


class _RuntimeInCore(Loader):
    """Answers an import of the runtime, or of a module in it, with core's module."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        is_of_runtime = name == _RUNTIME or name.startswith(f"{_RUNTIME}.")
        return ModuleSpec(name, self) if is_of_runtime else None

    def exec_module(self, module: ModuleType) -> None:
        former = module.__name__.replace(_RUNTIME, "durable_core")
        sys.modules[module.__name__] = import_module(former)


def _core_has_the_full_engine() -> bool:
    """Imports nothing, because benchmarks time the imports, and run other libraries alone."""
    core = PathFinder.find_spec("durable_core")
    if core is None:
        return False
    return PathFinder.find_spec("engines", core.submodule_search_locations) is None


def follow_the_installed_core() -> None:
    """Redirects the imports of the runtime, if this process has the core of such a release."""
    if _core_has_the_full_engine():
        sys.meta_path.insert(0, _RuntimeInCore())
