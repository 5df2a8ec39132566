"""Combines `parametrize` marks into fewer cases than their product, and always into the same."""

from dataclasses import dataclass
from itertools import combinations, cycle, islice, product

import pytest


def in_turn(*marks):
    """Has each value at least once: the shorter lists repeat beside the longest."""
    axes = [_choices_of(mark) for mark in marks]
    longest = max(map(len, axes))
    return _parametrize(list(islice(zip(*map(cycle, axes), strict=True), longest)))


def in_pairs(*marks):
    """Has each value at least once beside each value of each other mark."""
    pairs_of = {case: set(combinations(case, 2)) for case in product(*map(_choices_of, marks))}
    missing = set().union(*pairs_of.values())
    cases = []
    while missing:
        best = max(pairs_of, key=lambda case: len(pairs_of[case] & missing))
        cases.append(best)
        missing -= pairs_of[best]
    return _parametrize(cases)


@dataclass(eq=False)
class _Choice:
    """One entry of a mark's list."""

    arguments: dict[str, object]
    id: str


def _choices_of(mark):
    assert mark.kwargs.keys() <= {"ids"}, "only `ids` is kept"
    names, rows = mark.args
    if isinstance(names, str):
        names, rows = [names], [[value] for value in rows]
    entries = [dict(zip(names, row, strict=True)) for row in rows]
    ids = mark.kwargs.get("ids") or [_id_of(entry, number) for number, entry in enumerate(entries)]
    if callable(ids):
        ids = ["-".join(map(ids, row)) for row in rows]
    return [_Choice(entry, str(label)) for entry, label in zip(entries, ids, strict=True)]


def _id_of(arguments, number):
    """Names the values as pytest does."""
    return "-".join(
        str(value)
        if isinstance(value, str | int | float | None)
        else getattr(value, "__name__", f"{name}{number}")
        for name, value in arguments.items()
    )


def _parametrize(cases):
    names = [name for choice in cases[0] for name in choice.arguments]
    rows = [[value for choice in case for value in choice.arguments.values()] for case in cases]
    ids = ["-".join(choice.id for choice in case) for case in cases]
    return pytest.mark.parametrize(names, rows, ids=ids)
