"""Tags as the scripts take and return them: see `lua/include/tags.lua`."""

from __future__ import annotations

from collections.abc import Mapping

from durable_redis._coding import text
from durable_redis._connection import Reply


def tag_changes(tags: Mapping[str, str | None]) -> str:
    """Encodes tags to set, and to remove where the value is `None`."""
    return "".join(
        name + ("\0-\0" if value is None else "\0=" + value + "\0") for name, value in tags.items()
    )


def tag_prefixes(tags: Mapping[str, str]) -> list[str]:
    """Returns what the members of each tag begin with in the index."""
    return [name + "\0" + value + "\0" for name, value in tags.items()]


def tags_in(reply: Reply) -> dict[str, str]:
    """Returns the tags of a workflow, in the order of their names."""
    words = text(reply).split("\0")[:-1]
    return dict(sorted(zip(words[::2], words[1::2], strict=True)))
