"""Finds an entity's key, or its request, from an id that was typed without percent-encoding.

An id has `%2F` for a slash in the key, and `%25` for a percent sign. So `repository/acme/shop` may
stand for the key `acme/shop`, or be the id of the request `shop` of the key `acme`.
"""

from dataclasses import dataclass

from durable_console._service.reading.entities import read_role
from durable_console._service.reading.search import WorkflowFilter
from durable_core import NotParsed, Store, keys
from durable_core.engines.stores import load_at_least
from durable_flow.entities._records.forms import key_in, line_id, line_of

_MOST_READINGS = 5  # how many slashes are tried as the end of the key


@dataclass(frozen=True, slots=True)
class TypedId:
    """The workflow ids that a typed text may mean.

    Attributes:
        encoded: The id of the entity's key or request that the text means once encoded, if that
            exists.
        exists: Whether a workflow has the very text as its id. Known only with `encoded`.
        is_ambiguous: Whether the text has a second such reading, or could be a deleted id.
    """

    text: str
    encoded: str = ""
    exists: bool = False
    is_ambiguous: bool = False

    @property
    def to_read(self) -> str:
        """The id to look at."""
        return self.encoded if self.encoded and not self.exists else self.text

    def to_change(self) -> str:
        """Returns the id to change. Raises: `ValueError` if the text is ambiguous.

        Otherwise, repeating the `delete` of a request could erase an entity's key.
        """
        if self.is_ambiguous:
            raise ValueError(f"nothing has the id {self.text}, so nothing was changed: {self.hint}")
        return self.to_read

    @property
    def hint(self) -> str:
        """A phrase that names the encoded id, or ""."""
        if not self.encoded:
            return ""
        key = f"the key {key_in(self.encoded)!r}"
        if self.encoded == line_of(self.encoded):
            return f"{key} has the id {self.encoded}"
        return f"{key} has the request {self.encoded}"


async def look_up(store: Store, text: str) -> TypedId:
    """Resolves a typed id. It reads the store only for a percent sign or a second slash."""
    readings = await _find_encoded(store, text)
    if not readings:
        return TypedId(text)
    encoded = readings[0]
    if await _exists(store, text):
        return TypedId(text, encoded, exists=True)
    line = line_of(text)
    is_well_formed = line == line_id(text.partition("/")[0], key_in(line))
    may_be_id = is_well_formed and (line == text or await read_role(store, line) == "line")
    return TypedId(text, encoded, is_ambiguous=may_be_id or len(readings) > 1)


async def id_meant_by(store: Store, selection: WorkflowFilter) -> str:
    """For a filter that found nothing, returns an id that matches once it is encoded, or ""."""
    whole = selection.prefix.removesuffix("/") or selection.contains
    if readings := await _find_encoded(store, whole):
        return readings[0]
    part = line_id("", selection.contains).removeprefix("/")
    if part == selection.contains or not _is_id(part):
        return ""
    page = await WorkflowFilter(name=selection.name, contains=part).page(store, 1)
    return page.workflows[0].workflow if page.workflows else ""


async def _find_encoded(store: Store, text: str) -> list[str]:
    """Returns the keys and requests that a text may stand for, the longest key first."""
    found: list[str] = []
    name, _, rest = text.partition("/")
    parts = rest.split("/")
    for length in range(len(parts), 0, -1)[:_MOST_READINGS]:
        line = line_id(name, "/".join(parts[:length]))
        candidate = "/".join([line, *parts[length:]])
        if rest and candidate != text and _is_id(candidate) and await read_role(store, candidate):
            found.append(candidate)
    return found


def _is_id(text: str) -> bool:
    try:
        keys.check_workflow(text)
    except ValueError:
        return False
    return True


async def _exists(store: Store, workflow: str) -> bool:
    try:
        return bool(await load_at_least(store.checkpointer, workflow, [keys.INPUT]))
    except NotParsed:
        return True
