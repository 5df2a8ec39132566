"""Performs a `lazy import` of the application's before the application has used it."""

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
            with suppress(Exception):  # it may be the name of an attribute
                import_module(name)
