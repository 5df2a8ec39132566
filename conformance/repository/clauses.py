"""Reads the clauses of the engines from the docstrings that state them."""

from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from types import ModuleType

import durable_core
import durable_flow.runtime
import durable_flow.testing
from durable_conformance._store_clauses import CONTRACT, Clause, stated_in, store_clauses

__all__ = ["ENGINE", "clauses", "stated_in"]


def _modules_of(package: ModuleType) -> Iterator[str]:
    folder = Path(package.__path__[0])
    for file in sorted(folder.rglob("*.py")):
        parts = file.relative_to(folder).with_suffix("").parts
        yield ".".join((package.__name__, *parts)).removesuffix(".__init__")


ENGINE = tuple(
    module
    for package in (durable_core, durable_flow.runtime, durable_flow.testing)
    for module in _modules_of(package)
    if not module.startswith(CONTRACT)
)
"""The modules that are searched for clauses after the contract."""


@cache
def clauses() -> Mapping[str, Clause]:
    """Returns every clause by its id, in the order of the contract."""
    return {**stated_in(CONTRACT, *ENGINE), **store_clauses()}
