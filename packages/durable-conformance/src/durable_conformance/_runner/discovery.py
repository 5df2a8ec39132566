"""Finds the cases of the suite."""

import importlib
import pkgutil
from collections.abc import Sequence
from functools import cache
from types import ModuleType

from durable_conformance import _suite
from durable_conformance._store_clauses import store_clauses
from durable_conformance._support.case import Case, registered


def suite_modules() -> dict[str, ModuleType]:
    """Imports the modules of the suite, which registers their cases, and returns them by name."""
    return {
        module.name: importlib.import_module(f"{_suite.__name__}.{module.name}")
        for module in pkgutil.iter_modules(_suite.__path__)
    }


@cache
def cases() -> Sequence[Case]:
    """Returns all cases, in the order of the contract's clauses, whatever was imported first."""
    suite_modules()
    order = {name: place for place, name in enumerate(store_clauses())}
    return sorted(registered(), key=lambda case: (order[case.clause.id], case.body.__module__))
