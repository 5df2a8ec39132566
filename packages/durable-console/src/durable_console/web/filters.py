"""The filter of the list page, as it travels in addresses and forms."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from datetime import UTC

from durable_console._service import formatting, queries
from durable_console._service.search import WorkflowFilter, parse_tags
from durable_core import Store
from durable_core.contract import State

FIELDS = ("state", "prefix", "contains", "tag", "reason", "before")


def filter_fields(given: Mapping[str, object]) -> dict[str, str]:
    """Returns the filter's fields in a query or a form that are not empty."""
    texts = {name: str(given.get(name, "")) for name in FIELDS}
    # white space around a pasted id would match nothing
    texts["contains"] = texts["contains"].strip()
    return {name: text for name, text in texts.items() if text.strip()}


async def read_filter(store: Store, fields: Mapping[str, str]) -> WorkflowFilter:
    """Returns the filter that some fields describe. Raises: `ValueError`."""
    return WorkflowFilter(
        prefix=fields.get("prefix", ""),
        contains=fields.get("contains", ""),
        tags=read_tags(fields.get("tag", "")),
        state=_read_state(fields.get("state", "")),
        reason=fields.get("reason", ""),
        before=await queries.cutoff(store, fields.get("before"), UTC),
    )


def read_tags(text: str) -> dict[str, str]:
    """Reads `name=value`, or several with spaces between them, quoted as in a shell."""
    if text.count("=") == 1 and not text.rstrip().endswith(("'", '"')):  # its value may have spaces
        return parse_tags([text])
    try:
        pairs = shlex.split(text)
    except ValueError:
        raise ValueError(f"a quotation mark is not closed in the tags {text[:80]!r}") from None
    return parse_tags(pair.removesuffix(",") for pair in pairs)


def tag_text(name: str, value: str) -> str:
    """Returns one tag as `read_tags` reads it."""
    return shlex.quote(f"{name}={value}")


def _read_state(name: str) -> State | None:
    found: State | None = next((state for state in formatting.STATES if state == name), None)
    if name and found is None:
        raise ValueError(f"there is no state {name!r}")
    return found
