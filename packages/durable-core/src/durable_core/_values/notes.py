"""Keeps metadata beside a value: what JSON cannot hold, such as a time zone or unset fields.

Clauses: [RUN-VALUE-NOTES]

In the store the metadata is white space after the JSON text. JSON allows white space there, so
every other reader, in any language, sees the plain value alone. Value and metadata are
one record, and are written, compared, copied and encrypted together. A separate record could not be
written atomically with a message or with the input of `Again`.

The white space is a sequence of bytes, eight characters each, with a space for 0 and a tab for 1.
The bytes are a magic number and then JSON, compressed if long: a list of `[path, metadata]`, such
as `[[["due"], {"zone": "Europe/Berlin"}]]`.

In memory a part with metadata is an instance of `Noted`, and so is every enclosing list and dict.
So the type of a value alone says whether there is metadata, and a value without any costs nothing.

A custom codec may pickle these classes. So the class names, this module's path and the attribute
`note` are part of the stored form.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from typing import TypedDict, cast

type _Path = tuple[str | int, ...]

_MARKER, _MARKER_COMPRESSED = b"\xd5n", b"\xd5z"
_COMPRESS_FROM = 150  # bytes
_TO_SPACE, _FROM_SPACE = str.maketrans("01", " \t"), str.maketrans(" \t", "01")


class Refusal(TypedDict):
    """Why the declared type did not give back a result or a reply."""

    reason: str
    parser: str
    # The record lacks the missing data, so correcting the class cannot bring it back.
    is_lost: bool


class Metadata(TypedDict, total=False):
    """The facts about one part of a value. A reader ignores unknown keys."""

    zone: str
    unset: list[str]
    maxlen: int  # the `maxlen` of a deque
    # The exact length of a timedelta that is too long for a float, or was typed as text.
    microseconds: int
    digits: str  # the exact digits of a number that a person typed, for a `Decimal`
    is_dict: bool  # this `{}` is an empty dict, and not the union's class without fields
    is_plain: bool  # a SQLModel row held this plain value, despite the field's declared type
    refusal: Refusal
    sent_as: str  # the original type: "set", "bytes", "Path", or "dict" for int or UUID keys


class Noted:
    """A plain value that has metadata, or contains a part that has. `==` ignores the metadata."""

    note: Metadata
    plain_type: type[object]


class NotedDict(Noted, dict[str, object]):
    plain_type = dict


class NotedList(Noted, list[object]):
    plain_type = list


class NotedStr(Noted, str):
    plain_type = str


class NotedInt(Noted, int):
    plain_type = int


class NotedFloat(Noted, float):
    plain_type = float


NOTED_CONTAINERS: frozenset[object] = frozenset({NotedDict, NotedList})
_NOTED: Mapping[object, Callable[..., Noted]] = {
    kind.plain_type: kind for kind in (NotedDict, NotedList, NotedStr, NotedInt, NotedFloat)
}


def type_of(value: object) -> type[object]:
    """Returns the type of a value, ignoring metadata."""
    return value.plain_type if isinstance(value, Noted) else type(value)


def metadata_of(value: object) -> Metadata:
    """Returns the metadata of a value itself, which may be empty."""
    return value.note if isinstance(value, Noted) else {}


def with_metadata(value: object, metadata: Metadata) -> object:
    """Returns a shallow copy of a plain value with metadata added.

    `None` and a bool cannot have any, and are unchanged.
    """
    make = _NOTED.get(type_of(value))
    if make is None:
        return value
    noted = make(value)
    noted.note = metadata_of(value) | metadata
    return noted


def without_own_metadata(value: Noted) -> object:
    """Returns a shallow copy of the plain type. The parts keep their metadata."""
    # Calling `dict`, `list`, `str`, `int` or `float` on a subclass gives a plain copy.
    return cast("Callable[[object], object]", value.plain_type)(value)


def without_metadata(value: object) -> object:
    """Returns a value that has plain types at every level."""
    if not isinstance(value, Noted):
        return value
    if isinstance(value, NotedDict):
        return {name: without_metadata(part) for name, part in value.items()}
    if isinstance(value, NotedList):
        return [without_metadata(part) for part in value]
    return without_own_metadata(value)


def metadata_in(value: Noted) -> Iterator[Metadata]:
    """Returns the metadata of a value and of all its parts."""
    return (metadata for _, metadata in _collect(value, ()))


def write_metadata(value: Noted) -> str:
    """Returns the white space that follows the JSON text of a value."""
    data = json.dumps(list(_collect(value, ())), separators=(",", ":")).encode()
    if len(data) < _COMPRESS_FROM:
        return _as_space(_MARKER + data)
    import zlib  # imported here, because few values need it

    return _as_space(_MARKER_COMPRESSED + zlib.compress(data))


def read_metadata(value: object, space: str) -> object:
    """Returns a decoded value with the metadata in the white space that followed it.

    Other white space means nothing.

    Raises: `ValueError` for metadata that is damaged.
    """
    if not space.startswith(_MARKERS_AS_SPACE):
        return value
    import zlib

    try:
        data = int(space.translate(_FROM_SPACE), 2).to_bytes(len(space) // 8)
        text = data[len(_MARKER) :]
        for path, metadata in json.loads(
            zlib.decompress(text) if data.startswith(_MARKER_COMPRESSED) else text
        ):
            value = _attach(value, path, metadata)
    except ValueError, TypeError, LookupError, OverflowError, zlib.error:
        raise ValueError(
            "the whitespace after the JSON text holds metadata that is corrupt or belongs to "
            "another value"
        ) from None
    return value


def _collect(value: Noted, path: _Path) -> Iterator[tuple[_Path, Metadata]]:
    if value.note:
        yield path, value.note
    if isinstance(value, (NotedDict, NotedList)):
        for place, part in value.items() if isinstance(value, NotedDict) else enumerate(value):
            if isinstance(part, Noted):
                yield from _collect(part, (*path, place))


def _attach(value: object, path: list[str | int], metadata: Metadata) -> object:
    if not path:
        return with_metadata(value, metadata)
    # The container may also be a list, which is indexed in the same way.
    container = cast(
        "dict[str | int, object]", value if isinstance(value, Noted) else with_metadata(value, {})
    )
    container[path[0]] = _attach(container[path[0]], path[1:], metadata)
    return container


def _as_space(data: bytes) -> str:
    return f"{int.from_bytes(data):0{8 * len(data)}b}".translate(_TO_SPACE)


_MARKERS_AS_SPACE = _as_space(_MARKER), _as_space(_MARKER_COMPRESSED)
