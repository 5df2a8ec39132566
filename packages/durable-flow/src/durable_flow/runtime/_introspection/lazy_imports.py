"""Sees through lazy imports, ours and Python's, for code that reads a namespace."""

import types
from contextlib import suppress

from durable_core.engines.failures import LIBRARY_PACKAGES


def resolved(found: object) -> object:
    """Returns what a value of a namespace stands for, or `None` if its import fails."""
    if type(found) is not types.LazyImportType:
        return found
    with suppress(Exception):  # the code that uses the name gets that error
        return found.resolve()
    return None


def member_of(owner: types.ModuleType | type, name: str) -> object:
    """Returns an attribute, or `None`. It runs the `__getattr__` of our own packages only."""
    if name in vars(owner):
        return resolved(vars(owner)[name])
    package = str(vars(owner).get("__name__")).partition(".")[0]
    is_offered = package in LIBRARY_PACKAGES and name in dir(owner)
    return getattr(owner, name) if is_offered else None
