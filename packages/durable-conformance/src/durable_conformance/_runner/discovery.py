"""Finds the cases of the suite."""

import importlib
import pkgutil
from collections.abc import Sequence
from functools import cache

from durable_conformance import suite
from durable_conformance._support.case import Case, registered
from durable_conformance.clauses import clauses


@cache
def cases() -> Sequence[Case]:
    """Returns all cases, in the order of the contract's clauses."""
    for module in pkgutil.iter_modules(suite.__path__, f"{suite.__name__}."):
        importlib.import_module(module.name)
    order = {name: place for place, name in enumerate(clauses())}
    return sorted(registered(), key=lambda case: order[case.clause.id])
