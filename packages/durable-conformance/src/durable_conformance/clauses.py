"""The clauses of the contract, read from the docstrings that state them."""

from __future__ import annotations

import importlib
import inspect
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from types import ModuleType

ENGINE = (
    "durable_core._engine.replay",
    "durable_core.run",
    "durable_core._engine.passes",
    "durable_core.execution",
    "durable_core.worker",
    "durable_core.client",
    "durable_core._engine.streams",
    "durable_conformance.testing",
    "durable_core.errors",
    "durable_core.parsing",
    "durable_core._engine.suspension",
    "durable_core._engine.order",
    "durable_core.replaying",
)

_BEGIN = re.compile(r"^\[((?:CKP|SCH|DUR|CAT|STR|PLC|CDC|ANY|RUN)-[A-Z]+(?:-[A-Z]+)*)\]\s*(.*)$")


@dataclass(frozen=True, slots=True)
class Clause:
    """One obligation: its id, its words, and where it is stated: the module, and the object with
    the docstring.
    """

    id: str
    text: str
    where: str

    @property
    def by_engine(self) -> bool:
        """Whether the engine owes it and not a store: core's own tests hold it, and no store can
        break it.
        """
        return self.id.startswith("RUN-")


@cache
def clauses() -> Mapping[str, Clause]:
    """Returns every clause by its id, in the order of the contract."""
    return stated_in("durable_core.contract", *ENGINE)


def stated_in(*modules: str) -> Mapping[str, Clause]:
    """Returns the clauses that the docstrings of some modules state, by their ids."""
    found: dict[str, Clause] = {}
    for module in modules:
        for where, doc in _documented(importlib.import_module(module)):
            for clause in _parsed(where, doc):
                found.setdefault(clause.id, clause)
    return found


def clause(name: str) -> Clause:
    """Returns one clause. Raises: `LookupError` for an id that the contract does not have."""
    try:
        return clauses()[name]
    except KeyError:
        raise LookupError(f"the contract has no clause {name}") from None


def _parsed(where: str, doc: str) -> Iterator[Clause]:
    name, words = "", list[str]()
    for line in [*doc.splitlines(), ""]:
        begun = _BEGIN.match(line.strip())
        if begun or not line.strip():
            if name:
                yield Clause(name, " ".join(words), where)
            name, words = (begun[1], [begun[2]]) if begun else ("", [])
        elif name:
            words.append(line.strip())


def _documented(module: ModuleType) -> Iterator[tuple[str, str]]:
    """Returns the docstrings of a module, of what it defines, and of what its classes define, in
    the order of the source.
    """
    yield module.__name__, inspect.getdoc(module) or ""
    for name, thing in vars(module).items():
        if getattr(thing, "__module__", None) != module.__name__ or not (
            inspect.isclass(thing) or inspect.isfunction(thing)
        ):
            continue
        where = f"{module.__name__}, {name}"
        yield where, (thing.__doc__ and inspect.cleandoc(thing.__doc__)) or ""
        if inspect.isclass(thing):
            for part, member in vars(thing).items():
                inner = member.fget if isinstance(member, property) else member
                doc = getattr(inner, "__doc__", None)
                if doc and (
                    inspect.isfunction(inner) or isinstance(inner, (classmethod, staticmethod))
                ):
                    yield f"{where}.{part}", inspect.cleandoc(doc)
