"""What a mutant is: a clause, what is wrong, and the functions that are replaced to make it so."""
# mypy: ignore-errors

from __future__ import annotations

import functools
import zlib
from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from durable_conformance._reference import Ledger, Record, State
from durable_conformance._runner.discovery import cases
from durable_conformance._store_clauses import Clause, clause
from durable_conformance._support.case import Case
from mutants.harness import LabHarness

MUTANTS: list[Mutant] = []


@dataclass
class Mutant:
    """A store that breaks a clause: functions by their owners and names, each of which gets the old
    one before its arguments.
    """

    clause: Clause
    text: str
    on: type[LabHarness]
    changes: list[tuple[object, str, Callable[..., object]]] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.clause.id}: {self.text}"

    @property
    def name(self) -> str:
        """Its name in this module, whatever the order of imports."""
        return f"mutant_{zlib.crc32(str(self).encode())}"

    def cases(self) -> list[Case]:
        """Give the cases of its clause, those that ask for one thing first: they take less time
        than random programs.
        """
        ours = [case for case in cases() if case.clause == self.clause]
        return sorted(
            ours,
            key=lambda case: (
                bool(case.apart),
                case.body.__module__.endswith("histories"),
                "processes" in case.needs,
            ),
        )

    def also(self, owner: object, **functions: Callable[..., object]) -> Mutant:
        """Replace functions of another owner as well."""
        self.changes += [(owner, name, function) for name, function in functions.items()]
        return self

    @contextmanager
    def applied(self) -> Generator[type[LabHarness]]:
        """Put the mutant in the store's place, and give the harness that opens it."""
        before = [(owner, name, vars(owner).get(name)) for owner, name, _ in self.changes]
        self.apply()
        try:
            yield type(
                "Mutated",
                (self.on,),
                {"importable": classmethod(lambda _: f"{__name__}:{self.name}")},
            )
        finally:
            for owner, name, old in before:
                delattr(owner, name) if old is None else setattr(owner, name, old)

    def apply(self) -> None:
        """Replace the functions."""
        for owner, name, function in self.changes:
            setattr(owner, name, _replaced(getattr(owner, name), function))


@dataclass
class Whole:
    """A function that takes the place of the old one as it is, signature and all."""

    function: object


def _replaced(old: Callable[..., object], function: Callable[..., object]) -> Callable[..., object]:
    if isinstance(function, Whole):
        return function.function

    @functools.wraps(old)
    def call(*arguments: object, **options: object) -> object:
        return function(old, *arguments, **options)

    return call


def mutant(
    name: str,
    text: str,
    owner: object = None,
    *,
    on: type[LabHarness] = LabHarness,
    **functions: Callable[..., object],
) -> Mutant:
    """Add a mutant to the list."""
    MUTANTS.append(Mutant(clause(name), text, on).also(owner, **functions))
    return MUTANTS[-1]


def __getattr__(name: str) -> type[LabHarness]:
    """Give the harness of a mutant to another process, which is a mutant from then on."""
    if not name.startswith("mutant_"):
        raise AttributeError(name)
    import mutants.tables

    (one,) = (one for one in mutants.tables.MUTANTS if one.name == name)

    class Permanent(one.on):
        def __init__(self) -> None:
            one.apply()
            super().__init__()

    return Permanent


# ----------------------------------------------------------------------- what mutants do to a state


def listed(state: State) -> list[Record]:
    """Give the records."""
    return list(state.ledger.records.since(0))


def ledger(state: State, **changes: object) -> State:
    """Give the state with another ledger."""
    return replace(state, ledger=replace(state.ledger, **changes))


def records(state: State, kept: list[Record]) -> State:
    """Give the state with other records."""
    built = Ledger().records
    for one in kept:
        built = built.with_record(one)
    return ledger(state, records=built)


def without(state: State, key: str) -> State:
    """Give the state without the record of a key."""
    return records(state, [one for one in listed(state) if one.key != key])


def moved(state: State, key: str, first: bool = False) -> State:
    """Give the state with the record of a key at the end, or at the front."""
    return records(state, sorted(listed(state), key=lambda one: (one.key == key) is not first))


def claimed(state: State, **changes: object) -> State:
    """Give the state with another claim, if it has one."""
    return (
        state
        if state.ledger.claim is None
        else ledger(state, claim=replace(state.ledger.claim, **changes))
    )


def woken(state: State, **changes: object) -> State:
    """Give the state with another wakeup, if it has one."""
    return (
        state if state.wakeup is None else replace(state, wakeup=replace(state.wakeup, **changes))
    )


def as_current(state: State, holder: object) -> object:
    """Give a pass that the reference takes for the current one."""
    return holder if state.ledger.claim is None else replace(holder, token=state.ledger.claim.token)


def then(change: Callable[..., object]) -> Callable[..., object]:
    """Make a function of what an async method answers: `change(answer, self, *arguments)`."""

    async def call(old: Callable[..., object], *arguments: object, **options: object) -> object:
        return change(await old(*arguments, **options), *arguments)

    return call
