"""Tells whether a text in a search field is a name, an id or a key."""

from typing import Literal, NamedTuple
from urllib.parse import parse_qs

from durable_console._service.reading.spellings import bare, find_name
from durable_console._service.reading.typed_ids import look_up
from durable_core import Store, keys

_PUNCTUATION = ".,:;"  # may follow an id that was copied from a sentence or a log


class Term(NamedTuple):
    """The attribute of a `WorkflowFilter` that finds what was meant, and its value."""

    attribute: Literal["name", "prefix", "contains"]
    text: str


async def read_term(store: Store, typed: str) -> Term:
    """Reads a name, an id or the address of its page. Anything else is a part of an id.

    Raises: `ValueError` for a text that no id can have.
    """
    text = _id_in_address(bare(typed)) or _without_punctuation(bare(typed))
    keys.check_name(text, "the text")
    first, slash, key = text.partition("/")
    name = await find_name(store, first) if first else None
    if name is None:
        return Term("contains", text)
    if not (slash and key):
        return Term("name", name)
    return Term("prefix", (await look_up(store, f"{name}/{key}")).to_read)


def _id_in_address(text: str) -> str:
    """Returns the id in the address of a page of the console, or ""."""
    page, _, query = text.partition("#")[0].partition("?")
    is_address = page.startswith(("http://", "https://")) and page.endswith(("/workflow", "/tree"))
    return parse_qs(query).get("id", [""])[0] if is_address else ""


def _without_punctuation(text: str) -> str:
    """Strips trailing punctuation. An id that ends in it is still found, by prefix or substring."""
    return bare(text.rstrip(_PUNCTUATION) or text)
