"""Finds out how much of a write has reached a session, so that a repeat adds only the rest.

A session may return an item in another form than it was given: OpenAI's Conversations API adds an
id and a status, and wraps a text in a list. It also takes a long write in several requests.
"""

from collections.abc import Sequence
from typing import Any  # noqa: TID251 # their signatures have `Any`

type Item = dict[str, Any]

_SOURCES = ("file_data", "file_id", "file_url", "image_url")


def count_arrived(stored: Sequence[Item], known: Sequence[Item], items: Sequence[Item]) -> int:
    """Returns how many of `items` follow the `known` ones at the end of `stored`."""
    expected = [*known, *items]
    for count in range(len(items), 0, -1):
        length = len(known) + count
        pairs = zip(stored[-length:], expected, strict=False)
        if length <= len(stored) and all(_is_same(*pair) for pair in pairs):
            return count
    return 0


def _is_same(stored: Item, given: Item) -> bool:
    """A session may leave out where an image or a file comes from, but names no other one."""
    return _identity_of(stored) == _identity_of(given) and _files_in(stored) <= _files_in(given)


def _identity_of(item: Item) -> tuple[object, ...]:
    """Returns the parts of an item that every session keeps."""
    parts = _parts_of(item)
    text = "".join(part.get("text", "") for part in parts)
    files = sum("text" not in part for part in parts)
    return item.get("type", "message"), item.get("role"), item.get("call_id"), text, files


def _files_in(item: Item) -> set[str]:
    return {str(part[name]) for part in _parts_of(item) for name in _SOURCES if part.get(name)}


def _parts_of(item: Item) -> list[Item]:
    content: str | list[Item] = item.get("content") or []
    return [{"text": content}] if isinstance(content, str) else content
