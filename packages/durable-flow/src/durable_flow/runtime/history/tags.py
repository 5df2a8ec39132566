"""Tags as passed by callers, and as kept by stores.

[RUN-TAG] The value of a tag is text. An int, a UUID and a member of an enum are converted to text,
    in the same way for setting tags and for searching.
"""

from collections.abc import Mapping
from enum import Enum
from typing import cast
from uuid import UUID

from durable_core import keys
from durable_core.codec import as_name
from durable_core.contract import Tags, offers
from durable_core.errors import Misconfigured, shortened

__all__ = ["TagValue", "changes_as_text", "tags_as_text", "tags_in"]

TagValue = str | int | UUID | Enum
"""The allowed values of a tag, which are stored as text."""


def tags_as_text(workflow: str, tags: Mapping[str, TagValue]) -> dict[str, str]:
    """Returns tags in a store's form. Raises `TypeError` or `ValueError` for invalid tags."""
    texts = {name: _as_text(workflow, name, value) for name, value in _items(workflow, tags)}
    keys.check_tags(workflow, texts)
    return texts


def changes_as_text(workflow: str, tags: Mapping[str, TagValue | None]) -> dict[str, str | None]:
    """Like `tags_as_text`, but for changes to tags, in which `None` removes a tag."""
    texts = {
        name: None if value is None else _as_text(workflow, name, value)
        for name, value in _items(workflow, tags)
    }
    keys.check_tags(workflow, texts, removing=True)
    return texts


def tags_in(store: object) -> Tags:
    """Returns `store`, typed as `Tags`. Raises `Misconfigured` if it does not support tags."""
    if not offers(store, Tags):
        raise Misconfigured(
            f"{type(store).__name__} cannot keep or search tags: that needs a store with the "
            "protocol durable_core.contract.Tags"
        )
    return store


def _items(workflow: str, tags: object) -> list[tuple[str, object]]:
    if not isinstance(tags, Mapping):
        raise TypeError(
            f"tags{_of(workflow)} must be a mapping such as {{'customer': 42}}, not "
            f"{type(tags).__name__}"
        )
    named = cast("Mapping[str, object]", tags)  # `check_tags` later refuses non-string names
    return [(as_name(name), value) for name, value in named.items()]


def _as_text(workflow: str, name: str, value: object) -> str:
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, str):
        return str.__str__(value)  # makes a plain `str`, since a store refuses a subclass
    if isinstance(value, int) and not isinstance(value, bool):
        return str(int(value))
    if isinstance(value, UUID):
        return str(value)
    raise TypeError(
        f"the value of tag {shortened(name)}{_of(workflow)} must be a str, an int or a UUID, not "
        f"{type(value).__name__}"
    )


def _of(workflow: str) -> str:
    return f" of workflow {workflow[:80]!r}" if workflow else ""
