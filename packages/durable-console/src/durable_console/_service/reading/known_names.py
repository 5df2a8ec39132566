"""Finds the names that a store has workflows of, in any state."""

from collections.abc import Container
from typing import NamedTuple

from durable_console._service.reading.queries import name_of
from durable_core import Store, keys
from durable_flow.entities._records.seen import is_busy_line, is_idle_line

_PAGE = 10
# The page size after an id without a slash, where the search cannot skip ahead to the next name.
_PAGE_WITHOUT_NAMES = 200
_MOST_SEARCHED = 300
_MOST_SIMILAR = 10


class KnownNames(NamedTuple):
    """Names in the order of their ids. Unless `are_all`, there may be more.

    `entities` are those of the names whose first workflows show the key of an entity.
    """

    names: list[str]
    are_all: bool
    entities: list[str]

    def others(self, counted: Container[str]) -> list[str]:
        """Returns the names that are neither counted nor those of entities."""
        return [name for name in self.names if name not in counted and name not in self.entities]


async def known_names(store: Store, most_reads: int) -> KnownNames:
    """Returns the first names. Each costs one read at most, however many workflows it has."""
    found: dict[str, None] = {}
    entities: dict[str, None] = {}
    after: str | None = None
    size = _PAGE
    for _ in range(most_reads):
        page = await store.workflows(after=after, limit=size)
        ids = [one.workflow for one in page if not one.workflow.startswith(keys.OWN_WORKFLOWS)]
        found |= dict.fromkeys(filter(None, map(name_of, ids)))
        lines = [one.workflow for one in page if is_idle_line(one) or is_busy_line(one)]
        entities |= dict.fromkeys(filter(None, map(name_of, lines)))
        if len(page) < size:
            return KnownNames(list(found), are_all=True, entities=list(entities))
        after, size = page[-1].workflow, _PAGE_WITHOUT_NAMES
        if name := name_of(after):
            after, size = max(after, f"{name}/\U0010ffff"), _PAGE
    return KnownNames(list(found), are_all=False, entities=list(entities))


async def similar_names(store: Store, typed: str | None) -> list[str]:
    """Returns the names that contain a text, unless that is a name itself."""
    if not typed or await store.workflows(prefix=f"{typed}/", limit=1):
        return []
    known = await known_names(store, _MOST_SEARCHED)
    return [name for name in known.names if typed.casefold() in name.casefold()][:_MOST_SIMILAR]
