"""Resolves lazy imports, ours and Python's, and performs flow's own before a pass needs them.

A process that only sends loads no engine, and no feature that it does not use. So flow's modules
import those lazily. Two rules keep that invisible to a test that patches a public name:

- A lazy import of a function names its private module. A public one may hold a replacement at the
  moment of the first use, and the importer would keep that.
- A package imports its public functions eagerly. `mock.patch` does not see that a lazy name stands
  for an async function.

An application can make any import eager with a filter, or every import lazy. So `lazy` must not
hide a cycle, and a sender must not depend on the side effect of an import whose name it never uses.
"""

import sys
import types
from contextlib import suppress
from functools import lru_cache

from durable_core.engines.failures import LIBRARY_PACKAGES


def resolved(found: object) -> object:
    """Returns a value unchanged, or the target of a lazy import, or `None` if that import fails."""
    if type(found) is not types.LazyImportType:
        return found
    with suppress(Exception):  # the error is raised again where the name is used
        return found.resolve()
    return None


def member_of(owner: types.ModuleType | type, name: str) -> object:
    """Returns an attribute, or `None`. It runs the `__getattr__` of our own packages only."""
    if name in vars(owner):
        return resolved(vars(owner)[name])
    package = str(vars(owner).get("__name__")).partition(".")[0]
    is_offered = package in LIBRARY_PACKAGES and name in dir(owner)
    return getattr(owner, name) if is_offered else None


def finish_own_imports() -> None:
    """Performs the lazy imports of flow's loaded modules, and of those that this loads.

    In a pass, an import would block the event loop. After a fork, each process would repeat it.
    """
    _finish_imports_among(len(sys.modules))


@lru_cache(maxsize=1)
def _finish_imports_among(_count: int) -> None:
    """Performs the lazy imports. `resume` calls this for each pass, so it is cached by `_count`.

    It runs again only when the number of loaded modules has changed.
    """
    finished: set[str] = set()
    while names := _own_modules() - finished:
        finished |= names
        for name in sorted(names):
            module = sys.modules[name]
            for attribute, value in vars(module).copy().items():
                if type(value) is types.LazyImportType:
                    getattr(module, attribute)


def _own_modules() -> set[str]:
    loaded = {name for name in sys.modules.copy() if name.startswith("durable_flow.")}
    return loaded - {"durable_flow.runtime"}  # which only re-exports names
