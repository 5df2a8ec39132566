"""Sees through lazy imports, ours and Python's, for code that reads a namespace."""

import sys
import types
from contextlib import suppress
from importlib import import_module

from durable_core._log import LIBRARY_PACKAGES


def resolved(found: object) -> object:
    """Returns what a value of a namespace stands for, or `None` if its import fails."""
    if type(found) is not types.LazyImportType:
        return found
    with suppress(Exception):  # the code that uses the name gets that error
        return found.resolve()
    return None


def member_of(owner: types.ModuleType | type, name: str) -> object:
    """Returns an attribute, or `None`. It runs the `__getattr__` of our own modules only."""
    package = str(vars(owner).get("__name__")).partition(".")[0]
    if package in LIBRARY_PACKAGES and name in dir(owner):
        return getattr(owner, name)
    return resolved(vars(owner).get(name))


def import_if_postponed(module: str) -> None:
    """Performs the lazy imports of a module's package, until that module is loaded.

    The function imports only modules that the application has named, because `module` may come from
    a record.
    """
    if module in sys.modules:
        return
    postponed: set[str] = set(sys.lazy_modules)
    package = module.partition(".")[0]
    for name in [module] if module in postponed else sorted(postponed):
        if name.partition(".")[0] == package and module not in sys.modules:
            with suppress(Exception):  # it may be the name of an attribute
                import_module(name)
