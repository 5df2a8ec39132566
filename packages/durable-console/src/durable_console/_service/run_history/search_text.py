"""Finds a text, as people type or paste it, in the values of a run. It is never a pattern."""

import json
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, cast
from urllib.parse import unquote
from uuid import UUID

from durable_console._service.text.formatting import as_literal, as_text

_MOST_TYPED = 1_000  # characters
_QUOTES = (
    '""',
    "''",
    "``",
    "“”",
    "„“",
    "\N{LEFT SINGLE QUOTATION MARK}\N{RIGHT SINGLE QUOTATION MARK}",
)
# Matches `name=value`, and also `"name": value` as `durable show` prints it.
_FIELD = re.compile(r"""["']?([^=:]*?)["']?\s*[=:](.*)""", re.S)
_FIELD_AMONG_WORDS = re.compile(r"""(?<!\S)(\w[\w.-]*=(?:"[^"]*"|'[^']*'|[^\s,"]+)),?(?!\S)""")
_CONDITION = re.compile(r"\w[\w.-]*\s*=\s*[^\s=]")
_WORD = re.compile(r"""(?:\w[\w.-]*\s*=\s*)?(?:"[^"]*"|'[^']*'|\S+)""")
_NOT_TYPED = re.compile(r"[\xad\u200b-\u200f\u202a-\u202e\u2060-\u2069\ufeff]")
_AS_TYPED = {"'": "\u2018\u2019", '"': "\u201c\u201d", "-": "\u2010\u2013\u2014\u2212"}
_SPACES = re.compile(r"\s{2,}|[^\S ]")
_NUMBER = re.compile(r"-?\d+(\.\d+)?")
_MOST_WHOLE = 100  # characters of a value that is shown whole
_AROUND = 25  # characters shown on each side of a match in a long value


class _Field(NamedTuple):
    """A scalar in a run's input or context, with the name of its innermost field.

    `path` has each enclosing name between dots. `path` and `text` are normalized by `_folded`.
    """

    name: str
    path: str
    value: object
    text: str


class SearchText:
    """Matches a part of any value, in any case. `name=value` matches only that field.

    A field includes all that it contains, and `customer.name=value` names a field inside another.
    Beside other words, as in `user=3 invoice.pdf`, each `name=value` is a further condition.
    """

    def __init__(self, typed: str) -> None:
        self.typed = typed.strip()
        if not self.typed:
            raise ValueError("the search text is empty: write a part of an argument or the context")
        if len(self.typed) > _MOST_TYPED:
            raise ValueError(f"the search text has more than {_MOST_TYPED} characters: shorten it")
        self._whole = _Term(self.typed)
        parts = [part.strip(", ") for part in _FIELD_AMONG_WORDS.split(self.typed)]
        terms = [_Term(part) for part in parts if part]
        self._terms = terms if len(terms) > 1 else []

    @property
    def words(self) -> list[str]:
        """The separate words and conditions if the text has a phrase, or else the whole text."""
        words = [word for found in _WORD.findall(self.typed) if (word := found.strip(","))]
        return words if len(words) > max(len(self._terms), 1) else [self.typed]

    @property
    def unseen_fields(self) -> list[str]:
        """The names in `name=value` that no value so far has had."""
        return [term.unseen_field for term in self._terms or [self._whole] if term.unseen_field]

    def find_in(self, value: object) -> str:
        """Returns the first field that matches each condition as `name=value`, or ""."""
        fields = list(_fields_in("", ".", value))
        if whole := self._whole.find_in(fields):
            return whole
        found = [term.find_in(fields) for term in self._terms]
        return ", ".join(dict.fromkeys(found)) if all(found) else ""


class _Term:
    """A text that one field has to match."""

    def __init__(self, typed: str) -> None:
        self._spellings = _spellings_of(typed)
        field = _FIELD.fullmatch(typed)
        self._path = f".{_folded(field[1])}." if field else ""
        self._values = _spellings_of(field[2].strip()) if field else set[str]()
        self.unseen_field = field[1] if field and _CONDITION.match(typed) else ""

    def find_in(self, fields: Sequence[_Field]) -> str:
        """Returns the first field that matches as `name=value`, or ""."""
        for name, path, value, text in fields:
            if found := self._spelling_in(path, text):
                self.unseen_field = ""
                shown = as_literal(_excerpt(value, text, found))
                return f"{name}={shown}" if name else shown
        return ""

    def _spelling_in(self, path: str, text: str) -> str:
        spellings = self._spellings
        if self._values and self._path in path:
            self.unseen_field = ""
            if not _NUMBER.fullmatch(text):
                spellings = spellings | self._values
            elif self._values & {text, text.removesuffix(".0")}:
                # A number must match whole, so that user=4 does not find user 42.
                return text
        return next((spelling for spelling in spellings if spelling in text), "")


def has_field(value: object, name: str) -> bool:
    """Returns whether a value has a field of that name at any depth, even a null or empty one."""
    if isinstance(value, Mapping):
        # Depending on the codec, the keys and values may be of any type.
        fields = cast("Mapping[object, object]", value)
        names = {_folded(str(key)) for key in fields}
        return _folded(name) in names or has_field(list(fields.values()), name)
    if isinstance(value, list | tuple):
        # Depending on the codec, the items may be of any type.
        return any(has_field(item, name) for item in cast("Sequence[object]", value))
    return False


def _excerpt(part: object, folded: str, found: str) -> object:
    """Returns a long text cut around its match, and any other value as it is."""
    if not isinstance(part, str) or len(part) <= _MOST_WHOLE:
        return part
    text = part if len(part) == len(folded) else folded
    at = folded.index(found)
    start, end = max(at - _AROUND, 0), at + len(found) + _AROUND
    return f"{'…' if start else ''}{text[start:end]}{'…' if end < len(text) else ''}"


def _fields_in(name: str, path: str, value: object) -> Iterator[_Field]:
    """Yields each scalar in a nested value, except nulls."""
    if isinstance(value, Mapping):
        # Depending on the codec, the keys and values may be of any type.
        for key, member in cast("Mapping[object, object]", value).items():
            yield from _fields_in(str(key), f"{path}{_folded(str(key))}.", member)
            # Search the keys of a nested dict too, because they may be data.
            if name and member is not None:
                yield _Field(name, path, key, _folded(as_text(key)))
    elif isinstance(value, list | tuple):
        # Depending on the codec, the items may be of any type.
        for item in cast("Sequence[object]", value):
            yield from _fields_in(name, path, item)
    elif value is not None:
        yield _Field(name, path, value, _folded(as_text(value)))


def _spellings_of(typed: str) -> set[str]:
    """Returns a text also without its quotes, without escapes of JSON or URLs, and as a UUID."""
    bare = typed[1:-1] if typed[:1] + typed[-1:] in _QUOTES else typed
    found = {typed, bare, unquote(bare)}
    with suppress(ValueError):
        unescaped = str(json.loads(f'"{bare}"'))
        if unescaped.isprintable():  # do not read the \t of C:\temp as a tab
            found.add(unescaped)
    with suppress(ValueError):
        found |= {str(UUID(bare)), UUID(bare).hex}
    return set(map(_folded, found)) - {""}


def _folded(text: str) -> str:
    """Returns a text without the differences that nobody sees or types.

    A file name from macOS has its accents as characters of their own, a path from Windows has marks
    of direction, and a mail program curls apostrophes.
    """
    text = unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", text).casefold())
    if not text.isascii():  # Use `replace` in a loop, because `str.translate` is many times slower.
        text = text.replace("i\N{COMBINING DOT ABOVE}", "i")  # what casefold makes of İ
        for typed, printed in _AS_TYPED.items():
            for character in printed:
                text = text.replace(character, typed)
    if "  " in text or not text.isprintable():
        text = _SPACES.sub(" ", _NOT_TYPED.sub("", text))
    return text
