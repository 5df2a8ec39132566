"""Finds a text, as people type or paste it, in the values of a run. It is never a pattern."""

from __future__ import annotations

import json
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import cast
from uuid import UUID

from durable_console._service.formatting import as_literal, as_text

_MOST_TYPED = 1_000  # characters
_QUOTES = ('""', "''", "“”", "„“", "\N{LEFT SINGLE QUOTATION MARK}\N{RIGHT SINGLE QUOTATION MARK}")


class SearchText:
    """Matches a part of any value, in any case. `name=value` matches only that field."""

    def __init__(self, typed: str) -> None:
        self.typed = typed.strip()
        if not self.typed:
            raise ValueError("the search text is empty: write a part of an argument or the context")
        if len(self.typed) > _MOST_TYPED:
            raise ValueError(f"the search text has more than {_MOST_TYPED} characters: shorten it")
        self._spellings = _spellings_of(self.typed)
        name, _, value = self.typed.partition("=")
        self._field = _folded(name.strip())
        self._values = _spellings_of(value.strip())

    def find_in(self, value: object) -> str:
        """Returns the first field that matches as `name=value`, or ""."""
        for name, part in _fields_in("", value):
            if self._matches(name, part):
                return f"{name}={as_literal(part)}" if name else as_literal(part)
        return ""

    def _matches(self, name: str, part: object) -> bool:
        text = _folded(as_text(part))
        if any(spelling in text for spelling in self._spellings):
            return True
        if not self._values or _folded(name) != self._field:
            return False
        if text.isdecimal():  # user=4 is not user 42
            return text in self._values
        return any(spelling in text for spelling in self._values)


def _fields_in(name: str, value: object) -> Iterator[tuple[str, object]]:
    """Yields each scalar but null, with the name of its field."""
    if isinstance(value, Mapping):
        for key, member in cast("Mapping[object, object]", value).items():  # of any codec
            yield from _fields_in(str(key), member)
            if name and member is not None:  # the keys of an argument may be data
                yield name, key
    elif isinstance(value, list | tuple):
        for item in cast("Sequence[object]", value):  # as above
            yield from _fields_in(name, item)
    elif value is not None:
        yield name, value


def _spellings_of(typed: str) -> set[str]:
    """Returns a text also without its quotes, without the escapes of JSON, and as a UUID."""
    bare = typed[1:-1] if typed[:1] + typed[-1:] in _QUOTES else typed
    found = {typed, bare}
    with suppress(ValueError):
        unescaped = str(json.loads(f'"{bare}"'))
        if unescaped.isprintable():  # C:\temp has no tab
            found.add(unescaped)
    with suppress(ValueError):
        found |= {str(UUID(bare)), UUID(bare).hex}
    return {_folded(text) for text in found if text}


def _folded(text: str) -> str:
    """A file name from macOS has its accents as characters of their own."""
    return unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", text).casefold())
