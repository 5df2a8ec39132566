"""Joins marks of `parametrize` into fewer cases than their product, and always into the same."""

from dataclasses import dataclass
from itertools import combinations, product

import pytest

POLICIES = pytest.mark.parametrize("policy", ["replayed", "cached"], indirect=True)
"""The values of the runtime's fixture `policy`."""


def in_turn(*marks):
    """Has each value at least once, in as many cases as the longest mark has.

    The shorter marks repeat. Marks that are as long as the longest stay in step: two marks of two
    values give only the diagonal. So this suits only parameters that do not interact, such as a
    cache or a store beside a story. Stack the marks of those that do.
    """
    columns = [_choices_of(mark) for mark in marks]
    cases = [[] for _ in max(columns, key=len)]
    shift = 0
    for column in columns:
        for number, case in enumerate(cases):
            rounds, place = divmod(number, len(column))
            case.append(column[(place + shift * rounds) % len(column)])
        shift += len(column) < len(cases)
    return _parametrize(marks, cases)


def in_pairs(*marks):
    """Has each value at least once beside each value of each other mark."""
    pairs_of = {case: set(combinations(case, 2)) for case in product(*map(_choices_of, marks))}
    missing = set().union(*pairs_of.values())
    cases = []
    while missing:
        best = max(pairs_of, key=lambda case: len(pairs_of[case] & missing))
        cases.append(best)
        missing -= pairs_of[best]
    return _parametrize(marks, cases)


@dataclass(eq=False)
class _Choice:
    """One entry of a mark's list."""

    values: tuple
    marks: tuple
    id: str


def _names_of(mark):
    names = mark.args[0]
    return [names] if isinstance(names, str) else names


def _choices_of(mark):
    choices = []
    for number, entry in enumerate(mark.args[1]):
        if not isinstance(entry, type(pytest.param())):
            entry = pytest.param(entry) if len(_names_of(mark)) == 1 else pytest.param(*entry)
        label = entry.id or _id_of(mark, entry.values, number)
        choices.append(_Choice(entry.values, entry.marks, label))
    return choices


def _id_of(mark, values, number):
    """Names the `number`-th entry of a mark as pytest does."""
    ids = mark.kwargs.get("ids")
    if callable(ids):
        return "-".join(map(ids, values))
    if ids:
        return str(list(ids)[number])
    return "-".join(
        str(value)
        if isinstance(value, str | int | float | None)
        else getattr(value, "__name__", f"{name}{number}")
        for name, value in zip(_names_of(mark), values, strict=True)
    )


def _parametrize(marks, cases):
    names = [name for mark in marks for name in _names_of(mark)]
    indirect = [name for mark in marks if mark.kwargs.get("indirect") for name in _names_of(mark)]
    rows = [
        pytest.param(
            *(value for choice in case for value in choice.values),
            marks=[mark for choice in case for mark in choice.marks],
            id="-".join(choice.id for choice in case),
        )
        for case in cases
    ]
    return pytest.mark.parametrize(names, rows, indirect=indirect)
