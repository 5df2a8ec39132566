"""Finds how the store spells what somebody has typed or pasted into a search.

A store compares ids and tags exactly, and only that is fast when it is large. So a search that
finds nothing is repeated with other spellings. The result is an exact filter again, which a next
page or a bulk action can use.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from durable_console._service.reading.known_names import known_names
from durable_console._service.reading.search import WorkflowFilter
from durable_console._service.reading.typed_ids import look_up
from durable_core import Store, keys

# How many of the latest ids, and of the first, are searched for a spelling in mixed case.
_SAMPLE = 1_000
_MOST_NAMES = 300
_MOST_TRIED = 8
_SECONDS = 0.25  # the time limit for trying one spelling
_QUOTES = ('""', "''", "``", "\u201c\u201d", "\u2018\u2019")
# Invisible characters that come along with text copied from chats and mails.
_INVISIBLE = "\u200b\u200e\u200f\u202a\u202c\u2060\u2066\u2068\u2069\ufeff"


def bare(typed: str) -> str:
    """Returns a text without the white space and the quotes that were pasted with it.

    A text that has nothing else stays as it is, because an empty filter would match everything.
    """
    text = _trimmed(typed)
    if text[:1] + text[-1:] in _QUOTES:
        text = _trimmed(text[1:-1])
    return text or typed


def _trimmed(text: str) -> str:
    return text.strip(_INVISIBLE + "".join(filter(str.isspace, {*text})))


async def respell(store: Store, typed: WorkflowFilter) -> WorkflowFilter | None:
    """Returns a filter in another spelling that finds something, for one that finds nothing."""
    if not (typed.name or typed.prefix or typed.contains or typed.tags):
        return None
    tried = [typed]
    with suppress(ValueError):  # changing the case can make a text longer than a store allows
        async for other in _spellings(store, typed):
            if other not in tried and len(tried) <= _MOST_TRIED:
                tried.append(other)
                if (await other.page(store, 1, seconds=_SECONDS)).workflows:
                    return other
    return None


async def _spellings(store: Store, typed: WorkflowFilter) -> AsyncIterator[WorkflowFilter]:
    """Yields filters that may be meant, the likeliest first."""
    names = _Names(store)
    name = typed.name
    if name and (name := await names.find(bare(name))) is None:
        return
    given = replace(typed, name=name, prefix=bare(typed.prefix), contains=bare(typed.contains))
    yield given
    yield replace(
        given,
        prefix=await _as_id(store, given.prefix),
        contains=await _as_id(store, given.contains),
    )
    for in_case in (str.lower, str.upper):
        yield replace(
            given,
            prefix=await names.recase(given.prefix, in_case),
            contains=await names.recase(given.contains, in_case),
        )
        yield replace(given, tags={tag.lower(): in_case(text) for tag, text in given.tags.items()})
    if given.prefix or given.contains:
        first = await store.workflows(prefix=f"{name}/" if name else "", limit=_SAMPLE)
        ids = [one.workflow for one in (*await store.recent(limit=_SAMPLE), *first)]
        for other in _as_in(ids, given):
            yield other


def _as_in(ids: Iterable[str], given: WorkflowFilter) -> Iterator[WorkflowFilter]:
    """For each id that matches if case is ignored, yields the filter in that id's spelling."""
    prefix, contains = given.prefix.lower(), given.contains.lower()
    for workflow in ids:
        lowered = workflow.lower()
        if len(lowered) == len(workflow) and lowered.startswith(prefix) and contains in lowered:
            at = lowered.index(contains)
            part = workflow[at : at + len(contains)]
            yield replace(given, prefix=workflow[: len(prefix)], contains=part)


async def find_name(store: Store, typed: str) -> str | None:
    """Returns the name of some workflow that differs from a text at most in case."""
    return await _Names(store).find(typed)


async def stored_name(store: Store, typed: str) -> str:
    """Returns the name that differs from a text only in case, or else the text."""
    return await find_name(store, typed) or typed


class _Names:
    """Finds names in any case. It lists them at most once, because each costs a read."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: list[str] | None = None

    async def find(self, typed: str) -> str | None:
        """Returns the name that differs from a text at most in case."""
        for name in dict.fromkeys([typed, typed.lower()]):
            if await self._store.workflows(prefix=f"{name}/", limit=1):
                return name
        if self._known is None:
            self._known = (await known_names(self._store, _MOST_NAMES)).names
        return next((name for name in self._known if name.casefold() == typed.casefold()), None)

    async def recase(self, text: str, in_case: Callable[[str], str]) -> str:
        """Changes the case of an id, but not of a name that is stored, as in `order/A7`."""
        name, slash, key = text.partition("/")
        stored = await self.find(name) if name and slash else None
        return f"{stored}/{in_case(key)}" if stored else in_case(text)


async def _as_id(store: Store, text: str) -> str:
    """Percent-encodes an entity's key within an id, since logs print the key unencoded."""
    if not text or len(text.encode()) > keys.MAX_BYTES:
        return text
    return (await look_up(store, text)).to_read
