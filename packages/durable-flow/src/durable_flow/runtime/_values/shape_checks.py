"""Checks a plain value against a `Shape`, and describes in words what a shape accepts.

Clauses: [RUN-ANSWER-FIELDS]
"""

import json
import operator
import re
from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from datetime import date, datetime, time
from typing import NamedTuple

from durable_core.engines.values import (
    is_dict,
    is_list,
    parts_by_place,
    read_base64,
    read_key,
    would_round,
)
from durable_flow.runtime._values.shapes import FieldShape, Shape

_WORDS = {
    "null": "null",
    "bool": "true or false",
    "int": "a whole number",
    "float": "a number",
    "str": "text",
    "date": "a date such as 2026-12-25",
    "datetime": "a time with an offset, such as 2026-12-25T14:00:00+01:00",
    "time": "a time of day such as 14:00",
    "decimal": 'a decimal number as text, such as "12.50"',
    "uuid": "a UUID",
    "base64": "base64 text",
    "list": "a list",
    "tuple": "a list",
    "dict": "an object",
    "class": "an object",
}
_EXACT: Mapping[str, tuple[type, ...]] = {
    "null": (type(None),),
    "bool": (bool,),
    "int": (int,),
    "float": (float, int),
    "str": (str,),
}
# The texts that pydantic converts to a bool.
_BOOLS = frozenset(
    {"0", "1", "0.0", "1.0", "on", "off", "t", "f", "true", "false", "y", "n", "yes", "no"}
)
_LIMITS: Mapping[str, tuple[Callable[[float, float], bool], str]] = {
    "ge": (operator.ge, "at least {}"),
    "gt": (operator.gt, "more than {}"),
    "le": (operator.le, "at most {}"),
    "lt": (operator.lt, "less than {}"),
    "min_length": (operator.ge, "of a length of at least {}"),
    "max_length": (operator.le, "of a length of at most {}"),
}
_MOST_CHOICES = 12
# The least similarity of a typo. "aproved" reaches it for "approved", and "updated_at" does not for
# "created_at".
_ALIKE = 0.85


class Problem(NamedTuple):
    """What is wrong with one part of a value. `path` is empty for the value itself."""

    path: tuple[object, ...]
    text: str

    def __str__(self) -> str:
        path = "".join(
            f"[{place}]" if isinstance(place, int) else f".{place}" for place in self.path
        ).removeprefix(".")
        return f"{path!r} {self.text}" if path else f"it {self.text}"


def describe(shape: Shape) -> str:
    """Returns what a shape accepts, as words that can follow "has to be"."""
    kind = shape.get("type", "")
    if kind == "union":
        return " or ".join(dict.fromkeys(map(describe, shape.get("parts", ()))))
    if kind == "choice":
        choices = [json.dumps(one, ensure_ascii=False) for one in shape.get("choices", ())]
        return " or ".join(
            [*choices[:_MOST_CHOICES], "..."] if len(choices) > _MOST_CHOICES else choices
        )
    limits = [
        _LIMITS[name][1].format(limit)
        for name, limit in shape.get("limits", {}).items()
        if name in _LIMITS
    ]
    words = "a number of seconds" if shape.get("duration") else _WORDS.get(kind, "any value")
    return ", ".join([words, *limits])


def problems(shape: Shape, value: object, path: tuple[object, ...] = ()) -> list[Problem]:
    """Returns why a plain value does not have a shape; nothing if it has."""
    kind, parts = shape.get("type", ""), shape.get("parts", ())
    is_exact = kind in _EXACT and type(value) is _EXACT[kind][0]
    if (is_exact or kind == "any") and "limits" not in shape:
        return []  # a fast path for the most common case
    if not (_has_type(shape, value) and _is_within_limits(shape, value)):
        return [Problem(path, f"has to be {describe(shape)}")]
    if kind == "float" and would_round(value):
        return [Problem(path, "is an integer above 2**53 that a float would round")]
    if kind == "union":
        return _problems_of_union(shape, value, path)
    if kind == "class" and is_dict(value):
        return list(_problems_of_class(shape, value, path))
    if kind == "tuple" and is_list(value) and len(value) != len(parts):
        return [Problem(path, f"has to have {len(parts)} items")]
    if is_dict(value) and (keys := shape.get("keys")) and not _has_keys(keys, value):
        return [Problem(path, f"has to have {_WORDS[keys]} as each key, and none twice")]
    if not parts:
        return []
    return [
        problem
        for index, (place, item) in enumerate(parts_by_place(value).items())
        for problem in problems(parts[index if kind == "tuple" else 0], item, (*path, place))
    ]


def _has_keys(keys: str, value: Mapping[object, object]) -> bool:
    from uuid import UUID  # imported here, since few programs need it

    if (kind := {"int": int, "uuid": UUID}.get(keys)) is None:
        # Accept a key type that this release does not know, since a later one may have added it.
        return True
    try:
        return len({read_key(kind, text) for text in value}) == len(value)
    except ValueError:
        return False


def _problems_of_union(shape: Shape, value: object, path: tuple[object, ...]) -> list[Problem]:
    members = shape.get("parts", ())
    found: list[list[Problem]] = [[] for _ in members]
    # Try the likeliest member first, because looking for misspellings in a wrong class is slow.
    for index, member in sorted(enumerate(members), key=lambda one: _absent(one[1], value)):
        found[index] = problems(member, value, path)
        if not found[index]:
            return []
    inside = [of_member for of_member in found if len(of_member[0].path) > len(path)]
    return min(inside, key=len) if inside else [Problem(path, f"has to be {describe(shape)}")]


def _absent(shape: Shape, value: object) -> int:
    """Returns how many fields of a class a value lacks."""
    return (
        sum(field["keys"][0] not in value for field in shape.get("fields", ()))
        if is_dict(value)
        else 0
    )


def _problems_of_class(
    shape: Shape, value: Mapping[object, object], path: tuple[object, ...]
) -> Iterator[Problem]:
    fields = shape.get("fields", ())
    known = {key for field in fields for key in field["keys"]}
    unknown = [str(key) for key in value if key not in known]
    for field in fields:
        given = next(filter(value.__contains__, field["keys"]), None)
        if given is not None:
            yield from problems(field["shape"], value[given], (*path, given))
        elif (typo := _misspelling(field, unknown)) is not None:
            unknown.remove(typo)
            yield Problem((*path, typo), f"is not a field: write {field['keys'][0]!r}")
        elif not field.get("optional"):
            yield Problem((*path, field["keys"][0]), "is missing")
    if shape.get("closed"):
        yield from (Problem((*path, key), "is not a field") for key in unknown)


def _misspelling(field: FieldShape, unknown: Sequence[str]) -> str | None:
    """Returns the key that was probably meant for an absent field.

    Other unknown keys are ignored, as a webhook sends many.
    """
    from difflib import SequenceMatcher  # imported here, since few checks get this far

    name = field["keys"][0]
    for key in unknown:
        # "line2" is no misspelling of "line1"
        is_numbered = re.findall(r"\d+", key) != re.findall(r"\d+", name)
        # "approved_by" is no misspelling of "approved"
        is_longer_name = key.startswith(f"{name}_") or name.startswith(f"{key}_")
        if (
            not (is_numbered or is_longer_name)
            and SequenceMatcher(None, key.lower(), name.lower()).ratio() >= _ALIKE
        ):
            return key
    return None


def _has_type(shape: Shape, value: object) -> bool:
    kind, is_lenient = shape.get("type", ""), shape.get("lenient", False)
    if kind in ("list", "tuple"):
        return is_list(value)
    if kind in ("dict", "class"):
        return is_dict(value)
    if kind == "choice":
        return any(_is_choice(one, value, is_lenient) for one in shape.get("choices", ()))
    if kind in _EXACT:
        return type(value) in _EXACT[kind] or (is_lenient and _is_converted(kind, value))
    if kind not in _WORDS:
        return True
    if is_lenient and kind != "uuid" and type(value) is not bool and _as_number(value) is not None:
        return True
    return isinstance(value, str) and _has_format(shape, value)


def _is_choice(choice: object, value: object, is_lenient: bool) -> bool:
    if choice == value:
        return is_lenient or (type(choice) is bool) == (type(value) is bool)
    return is_lenient and isinstance(choice, (int, float)) and _as_number(value) == choice


def _is_converted(kind: str, value: object) -> bool:
    """Returns whether pydantic converts a value of another type."""
    if kind == "bool":
        return str(value).lower() in _BOOLS
    number = _as_number(value)
    return number is not None and (kind == "float" or (kind == "int" and number.is_integer()))


def _as_number(value: object) -> float | None:
    try:
        return float(value) if isinstance(value, (str, int, float)) else None
    except ValueError, OverflowError:
        return None


def _has_format(shape: Shape, text: str) -> bool:
    from decimal import Decimal  # imported here, since few programs need them
    from uuid import UUID

    kind = shape.get("type", "")
    if shape.get("lenient") or shape.get("naive"):
        text = text.replace("z", "Z")
    try:
        if kind == "datetime":
            return datetime.fromisoformat(text).utcoffset() is not None or shape.get("naive", False)
        if kind == "date" and shape.get("lenient"):
            return datetime.fromisoformat(text).time() == time()
        readers: Mapping[str, Callable[[str], object]] = {
            "date": date.fromisoformat,
            "time": time.fromisoformat,
            "decimal": Decimal,
            "uuid": UUID,
            "base64": read_base64,
        }
        readers[kind](text)
    except ValueError, ArithmeticError:
        return False
    return True


def _is_within_limits(shape: Shape, value: object) -> bool:
    for name, limit in shape.get("limits", {}).items():
        measure: float | None
        if name.endswith("_length"):
            measure = (
                len(value)
                if isinstance(value, Sized)
                and shape.get("type") in ("str", "list", "dict", "union")
                else None
            )
        else:
            measure = value if isinstance(value, int) else _as_number(value)
        if name in _LIMITS and measure is not None and not _LIMITS[name][0](measure, limit):
            return False
    return True
