"""Lets the programs of `conformance` run with a release whose core has the full engine.

They import `durable_flow.runtime`, which is `durable_core` up to release 0.16. Importing the
package `conformance` is enough to make the first name stand for the second.
"""

import sys
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

_FLOW = "durable_flow"
_RUNTIME = "durable_flow.runtime"


class _RuntimeInCore(Loader):
    """Answers an import of the runtime, or of a module in it, with core's module.

    The first release has no flow, and today's cannot be imported with its core. So there, flow is
    an empty package.
    """

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name == _FLOW and _has_part(_FLOW, "runtime"):
            return ModuleSpec(name, None, is_package=True)
        is_of_runtime = name == _RUNTIME or name.startswith(f"{_RUNTIME}.")
        return ModuleSpec(name, self) if is_of_runtime else None

    def exec_module(self, module: ModuleType) -> None:
        former = module.__name__.replace(_RUNTIME, "durable_core")
        sys.modules[module.__name__] = import_module(former)


def _has_part(package: str, part: str) -> bool:
    """Imports nothing, because benchmarks time the imports, and run other libraries alone."""
    found = PathFinder.find_spec(package)
    return bool(found and PathFinder.find_spec(part, found.submodule_search_locations))


def follow_the_installed_core() -> None:
    """Redirects the imports of the runtime, if this process has the core of such a release."""
    if PathFinder.find_spec("durable_core") and not _has_part("durable_core", "engines"):
        sys.meta_path.insert(0, _RuntimeInCore())
