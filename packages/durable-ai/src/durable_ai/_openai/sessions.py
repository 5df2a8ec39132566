"""Finds out how much of a write has reached a session, so that a repeat adds only the rest.

A session may return an item in another form than it was given: OpenAI's Conversations API adds an
id and a status, and wraps a text in a list. It also takes a long write in several requests.
"""

from collections.abc import Sequence
from typing import Any  # noqa: TID251 # their signatures have `Any`

type Item = dict[str, Any]


def count_arrived(stored: Sequence[Item], known: Sequence[Item], items: Sequence[Item]) -> int:
    """Returns how many of `items` follow the `known` ones at the end of `stored`."""
    found = [_identity_of(item) for item in stored]
    expected = [_identity_of(item) for item in (*known, *items)]
    for count in range(len(items), 0, -1):
        length = len(known) + count
        if found[-length:] == expected[:length]:
            return count
    return 0


def _identity_of(item: Item) -> tuple[object, ...]:
    """Returns the parts of an item that every session keeps."""
    content: str | list[Item] = item.get("content") or ""
    text = content if isinstance(content, str) else "".join(one.get("text", "") for one in content)
    return item.get("type", "message"), item.get("role"), item.get("call_id"), text
