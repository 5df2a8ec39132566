"""Cases in which each value of each parameter appears, for a test whose product would be dear."""

import pytest

POLICIES = pytest.mark.parametrize("policy", ["replayed", "cached"], indirect=True)
"""The values of the fixture `policy`, for `paired`."""


def paired(*marks):
    """Joins marks of `parametrize` into one with as many cases as the longest has.

    The shorter ones repeat. Each shifts by another amount when it does, so that two of the same
    length do not stay in step.
    """
    names = [name for mark in marks for name in _names_of(mark)]
    indirect = [name for mark in marks if mark.kwargs.get("indirect") for name in _names_of(mark)]
    columns = [_cases_of(mark) for mark in marks]
    count = max(map(len, columns))

    rows = [[] for _ in range(count)]
    shift = 0
    for column in columns:
        for number, row in enumerate(rows):
            rounds, place = divmod(number, len(column))
            row.append(column[(place + shift * rounds) % len(column)])
        shift += len(column) < count
    return pytest.mark.parametrize(names, [_joined(row) for row in rows], indirect=indirect)


def _names_of(mark):
    names = mark.args[0]
    return [names] if isinstance(names, str) else names


def _cases_of(mark):
    """Returns the cases of a mark as `pytest.param`, each with an id."""
    names, ids = _names_of(mark), mark.kwargs.get("ids")
    cases = []
    for number, case in enumerate(mark.args[1]):
        if not isinstance(case, type(pytest.param())):
            case = pytest.param(case) if len(names) == 1 else pytest.param(*case)
        if isinstance(ids, list):
            label = ids[number]
        else:
            label = "-".join(
                _label(value) or f"{name}{number}"
                for name, value in zip(names, case.values, strict=True)
            )
        cases.append(pytest.param(*case.values, marks=case.marks, id=case.id or label))
    return cases


def _label(value):
    if isinstance(value, str | int | float | None):
        return str(value)
    return getattr(value, "__name__", None)


def _joined(cases):
    return pytest.param(
        *(value for case in cases for value in case.values),
        marks=[mark for case in cases for mark in case.marks],
        id="-".join(case.id for case in cases),
    )
