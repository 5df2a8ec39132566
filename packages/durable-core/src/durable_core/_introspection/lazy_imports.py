"""Resolves the application's pending `lazy import` of a module that a record names."""

import sys
from contextlib import suppress
from importlib import import_module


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
            with suppress(Exception):  # a lazy name may be an attribute, not a module
                import_module(name)
