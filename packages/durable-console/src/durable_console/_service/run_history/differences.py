"""Shows the inputs of some runs by what differs between them, so that rows can be told apart."""

from collections.abc import Mapping, Sequence
from typing import cast

from durable_console._service.text.formatting import as_arguments, as_text
from durable_console._service.text.prefixes import common_prefix

_MOST_SHARED = 16  # A common prefix of up to this many characters is shown. A longer one is cut.
_SEPARATORS = "/\\ "


def tell_apart(inputs: Sequence[object]) -> list[str]:
    """Returns each input on one line, without nulls and without the fields that all share.

    The field with the most distinct values comes first. Equal inputs keep all their fields.
    """
    return [as_arguments(one) for one in _differences([_without_nulls(one) for one in inputs])]


def _without_nulls(value: object) -> object:
    if isinstance(value, list):
        # Depending on the codec, the items may be of any type.
        return [_without_nulls(item) for item in cast("list[object]", value)]
    if not isinstance(value, dict):
        return value
    members = _members_of(cast("object", value)).items()
    return {name: _without_nulls(member) for name, member in members if member is not None}


def _members_of(value: object) -> Mapping[object, object]:
    # Depending on the codec, the keys and values may be of any type.
    return cast("Mapping[object, object]", value) if isinstance(value, dict) else {}


def _count_distinct(values: Sequence[object]) -> int:
    return len({as_text(value) for value in values})


def _differences(values: Sequence[object]) -> Sequence[object]:
    """Reduces the runs' values of one field to what differs. `None` means that a run lacks it."""
    if _count_distinct([value for value in values if value is not None]) < 2:
        return values
    if any(isinstance(value, dict) for value in values):
        return _differing_members(values)
    shared = common_prefix([value for value in values if isinstance(value, str)])
    if len(shared) <= _MOST_SHARED:
        return values
    cut = max(*map(shared.rfind, _SEPARATORS), len(shared) - _MOST_SHARED)
    return [f"…{value[cut:]}" if isinstance(value, str) else value for value in values]


def _differing_members(values: Sequence[object]) -> list[object]:
    rows = [_members_of(value) for value in values]
    names = dict.fromkeys(name for row in rows for name in row)
    columns = {name: [row.get(name) for row in rows] for name in names}
    variety = {name: _count_distinct(column) for name, column in columns.items()}
    differing = sorted((name for name in names if variety[name] > 1), key=lambda n: -variety[n])
    reduced = {name: _differences(columns[name]) for name in differing}
    return [
        {name: column[rank] for name, column in reduced.items() if column[rank] is not None}
        if isinstance(value, dict)
        else value
        for rank, value in enumerate(values)
    ]
