"""Refuses an input or a message with a field that looks like a typo.

A worker ignores a field that its class lacks, and gives the one that was meant its default. The
store does not have that class, so what the application has sent to runs of the same name stands in
for it. An answer needs no such check, because a wait lists its type, and an entity has its own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import cast

from durable_console._service.reading.concurrency import together
from durable_console._service.reading.queries import name_of
from durable_core import NotParsed, Store, keys
from durable_core._flow import load_at_least
from durable_core.contract import Listed
from durable_core.history.messages import message_in
from durable_flow._timeline.status import has_catalog, read_status
from durable_flow._values.typos import closest

_LATEST = 200  # workflows of any name
_SAMPLE = 10  # of those, and as many by id
_MOST_RECORDS = 500  # of a workflow whose messages are read
_DEEPEST = 8


async def check_input(store: Store, workflow: str, value: object) -> None:
    """Raises `ValueError` if the inputs of other runs show a typo in that of a new one."""
    if isinstance(value, dict | list):
        runs = await _find_namesakes(store, workflow)
        inputs = await together(*(_read_input(store, one) for one in runs))
        _refuse_typo(workflow, "start", cast("object", value), inputs)


async def check_message(store: Store, workflow: str, value: object) -> None:
    """Raises `ValueError` if earlier messages to this run and others show a typo in one."""
    if isinstance(value, dict | list):
        runs = await _find_namesakes(store, workflow)
        if runs and (own := await read_status(store, workflow)):
            runs.append(own)
        inboxes = await together(*(_read_messages(store, one) for one in runs))
        messages = [message for inbox in inboxes for message in inbox]
        _refuse_typo(workflow, "send", cast("object", value), messages)


def _refuse_typo(workflow: str, command: str, value: object, examples: Sequence[object]) -> None:
    for typed, meant in _find_typos(value, examples, _DEEPEST):
        raise ValueError(
            f"{workflow} was not changed, because {typed[:80]!r} looks like a typo: earlier runs "
            f"of {name_of(workflow)} got the field {meant[:80]!r}, which would get its default. "
            f"Write {meant[:80]!r}, or run `durable {command}` with --as-typed"
        )


def _find_typos(value: object, examples: Sequence[object], depth: int) -> Iterator[tuple[str, str]]:
    """Yields each key that no example has at its place, with an absent one that is close to it."""
    if depth and isinstance(value, list):
        lists = [cast("list[object]", one) for one in examples if isinstance(one, list)]
        items = [item for one in lists for item in one[:_SAMPLE]]
        for item in cast("list[object]", value):
            yield from _find_typos(item, items, depth - 1)
    elif depth and isinstance(value, dict):
        given = cast("dict[str, object]", value)
        dicts = [cast("dict[str, object]", one) for one in examples if isinstance(one, dict)]
        absent = {str(key) for one in dicts for key in one} - given.keys()
        for key, part in given.items():
            if parts := [one[key] for one in dicts if key in one]:
                yield from _find_typos(part, parts, depth - 1)
            elif meant := closest(key, absent):
                yield key, meant


async def _find_namesakes(store: Store, workflow: str) -> list[Listed]:
    """Returns some runs of the name, old and new."""
    name = name_of(workflow)
    if not name or not has_catalog(store):
        return []
    latest = [one for one in await store.recent(limit=_LATEST) if name_of(one.workflow) == name]
    return [*latest[:_SAMPLE], *await store.workflows(prefix=f"{name}/", limit=_SAMPLE)]


async def _read_input(store: Store, one: Listed) -> object:
    with suppress(NotParsed):  # it is older than the codec
        records = await load_at_least(store.checkpointer, one.workflow, [keys.INPUT])
        return records.get(keys.INPUT)
    return None


async def _read_messages(store: Store, one: Listed) -> list[object]:
    if one.records <= _MOST_RECORDS:
        with suppress(NotParsed):  # as above
            records = await store.checkpointer.load(one.workflow)
            return [message_in(records[key]) for key in records if key.startswith(keys.INBOX)]
    return []
