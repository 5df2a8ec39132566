"""Seeded random families of classes that contain each other through unions, and trees of them."""

import copy
import itertools
import random
import sys
from datetime import date
from types import ModuleType
from typing import NamedTuple

_HEAD = """\
import dataclasses, enum
from datetime import date
from typing import Generic, Literal, NamedTuple, TypeVar, Union
from typing_extensions import NotRequired, TypeAliasType, TypedDict

T = TypeVar("T")
Kind = enum.Enum("Kind", {"K0": "k0", "K1": "k1", "K2": "k2"})
Kind0, Kind1, Kind2 = (enum.Enum(f"Kind{n}", {"K": f"k{n}"}) for n in range(3))

@dataclasses.dataclass(frozen=True)
class Leaf:
    text: str
"""
# the annotation of a tag, and its value, for the class with the number {n}
_TAGS = [
    ("Literal['k{n}']", "'k{n}'"),
    ("Literal[{n}]", "{n}"),
    ("Literal[Kind.K{n}]", "Kind.K{n}"),
    ("Kind{n}", "Kind{n}.K"),
]
# the annotation of the field that holds the children, and what makes its value from a list of two
_HOLDERS = {
    "list[{}]": list,
    "tuple[{}, ...]": tuple,
    "dict[str, {}]": lambda parts: dict(zip("ab", parts, strict=True)),
    "{}": lambda parts: parts[0],
    "Union[{}, None]": lambda parts: parts[0],
    "Union[list[{0}], dict[str, {0}]]": list,
    "Union[tuple[{0}, int], list[{0}], str]": list,
}
_SET = "frozenset[{}]"
_SCALARS = {"int": 7, "str": "seven", "bool": True, "list[int]": [7], "None": None}
# pydantic has other forms for some, and chooses in another way between others
_OUR_SCALARS = {"float": 0.5, "date": date(2027, 1, 5), "bytes": b"7", "set[int]": {7, 8}}
_CHECK = "    def __post_init__(self):\n        assert self.children != 0\n"

_numbers = itertools.count()


class _Class(NamedTuple):
    name: str
    holder: str
    inside: list[int]  # the numbers of the classes that its children may have
    fields: dict[str, object]  # the values of all but the children


class Family:
    """Two or three classes with children, and `type`, which is their union with `Leaf`.

    With `is_common`, it has only types that pydantic reads from the same JSON.
    """

    def __init__(self, seed, *, is_common=False):
        self._random = draw = random.Random(seed)
        self._style = draw.choice(["dataclass", "dataclass", "generic", "typed", "named"])
        self._tag = draw.choice([None, None, None, *_TAGS])
        self._tag_name = draw.choice(["a_kind", "kind"])  # stored before or after the children
        self._has_default = draw.random() < 0.6
        self._has_check = draw.random() < 0.3
        self._count = draw.choice([2, 3])
        scalars = _SCALARS if is_common else _SCALARS | _OUR_SCALARS
        self._scalars = draw.sample(list(scalars.items()), self._count)
        # without a tag, the classes differ in the type of one field, or in its name
        self._has_one_name = draw.random() < 0.8
        is_hashable = self._style in ("dataclass", "generic") and draw.random() < 0.2
        self._holders = [_SET] if is_hashable else draw.sample(list(_HOLDERS), draw.choice([1, 2]))
        if is_hashable:
            self._scalars = [("int", 7), ("str", "seven"), ("bool", True)]

        self.module = ModuleType(f"recursive_types_{next(_numbers)}")
        sys.modules[self.module.__name__] = self.module  # where annotations are looked up
        self._classes = []
        self.source = _HEAD
        exec(_HEAD, vars(self.module))
        for number in range(self._count):
            source = self._define(number)
            self.source += source
            exec(source, vars(self.module))
        self.type = eval(self._union(range(self._count), "int"), vars(self.module))

    def _union(self, numbers, argument):
        suffix = f"[{argument}]" if self._style == "generic" else ""
        return f"Union[{', '.join(f'C{number}{suffix}' for number in numbers)}, Leaf]"

    def _define(self, number):
        inside = list(range(self._count))
        if self._count > 2 and self._random.random() < 0.3:
            inside.remove(self._random.choice(inside))
        holder = self._random.choice(self._holders)
        lines = [f"children: {holder.format(self._union(inside, 'T'))!r}"]
        fields = {}
        if self._style == "generic":
            lines.append("item: T")
            fields["item"] = 7
        if self._tag is None:
            name = "size" if self._has_one_name else f"size{number}"
            annotation, fields[name] = self._scalars[number]
            lines.append(f"{name}: {annotation}")
        else:
            annotation, value = (text.format(n=number) for text in self._tag)
            fields[self._tag_name] = eval(value, vars(self.module))
            if self._has_default and self._style == "typed":
                annotation = f"NotRequired[{annotation}]"
            elif self._has_default:
                annotation += f" = {value}"
            lines.append(f"{self._tag_name}: {annotation}")
        self._classes.append(_Class(f"C{number}", holder, inside, fields))
        head = {
            "dataclass": "@dataclasses.dataclass(frozen=True)\nclass C{}:",
            "generic": "@dataclasses.dataclass(frozen=True)\nclass C{}(Generic[T]):",
            "typed": "class C{}(TypedDict):",
            "named": "class C{}(NamedTuple):",
        }[self._style].format(number)
        check = _CHECK if self._has_check and head.startswith("@") else ""
        return "\n".join(["", head, *(f"    {line}" for line in lines), check])

    def tree(self, depth, among=None):
        """Returns a value with one node and one leaf on each level."""
        leaf = self.module.Leaf(f"leaf {depth}")
        if depth == 0:
            return leaf
        node = self._classes[self._random.choice(among or range(self._count))]
        hold = frozenset if node.holder == _SET else _HOLDERS[node.holder]
        children = hold([self.tree(depth - 1, node.inside), leaf])
        return getattr(self.module, node.name)(children=children, **node.fields)


def _dicts_in(stored):
    if isinstance(stored, dict):
        yield stored
        stored = list(stored.values())
    if isinstance(stored, list):
        for part in stored:
            yield from _dicts_in(part)


def _drop_tags(record):
    record.pop("kind", None)
    record.pop("a_kind", None)


def _drop_last_tag(record):
    if "'leaf 1'" in str(record) and "'leaf 2'" not in str(record):
        _drop_tags(record)


def _spoil_last_leaf(record):
    if record.get("text") == "leaf 0":
        record["text"] = 0


def _spoil_tags(record):
    for name in record.keys() & {"kind", "a_kind", "size"}:
        record[name] = [[]]


def _add_field(record):
    if "children" in record:
        record["unknown"] = 1


def variants_of(stored):
    """Yields a record by name, and others that another version or a mistake may have written."""
    yield "as written", stored
    for change in _drop_tags, _drop_last_tag, _spoil_last_leaf, _spoil_tags, _add_field:
        changed = copy.deepcopy(stored)
        for record in list(_dicts_in(changed)):
            change(record)
        if changed != stored:
            yield change.__name__, changed


def calls_of(function, *args, most=None):
    """Returns how many Python functions a call enters. Raises: `TooManyCalls` beyond `most`."""
    calls = 0

    def count(_frame, event, _argument):
        nonlocal calls
        calls += event == "call"
        if most is not None and calls > most:
            raise TooManyCalls(most)

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        function(*args)
    finally:
        sys.setprofile(before)
    return calls


class TooManyCalls(BaseException):
    """Ends a call that may take hours. A reader would take an `Exception` for a refusal."""
