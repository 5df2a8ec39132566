"""The clauses of the contract, read from the docstrings that state them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import durable_core
from durable_conformance._store_clauses import CONTRACT, Clause, stated_in, store_clauses

__all__ = ["ENGINE", "Clause", "clause", "clauses", "stated_in"]

_TESTING = "durable_flow.testing"


def _modules_with_clauses() -> Iterator[str]:
    """Yields the modules of core, except the contract, and then the test tools."""
    folder = Path(durable_core.__file__).parent
    for file in sorted(folder.rglob("*.py")):
        parts = file.relative_to(folder.parent).with_suffix("").parts
        module = ".".join(parts).removesuffix(".__init__")
        if module != CONTRACT:
            yield module
    if (flow := find_spec("durable_flow")) is None:
        return
    source = Path(str(flow.origin)).parent
    for file in sorted((source / "runtime").rglob("*.py")):
        parts = file.relative_to(source.parent).with_suffix("").parts
        yield ".".join(parts).removesuffix(".__init__")
    if find_spec(_TESTING) is not None:  # a vendored copy lacks it
        yield _TESTING


ENGINE = tuple(_modules_with_clauses())
"""The modules that are searched for clauses after the contract."""


@cache
def clauses() -> Mapping[str, Clause]:
    """Returns every clause by its id, in the order of the contract. This imports the engine."""
    return {**stated_in(CONTRACT, *ENGINE), **store_clauses()}


def clause(name: str) -> Clause:
    """Returns one clause. Raises: `LookupError` for an id that the contract does not have."""
    try:
        return store_clauses().get(name) or clauses()[name]
    except KeyError:
        raise LookupError(f"the contract has no clause {name}") from None
