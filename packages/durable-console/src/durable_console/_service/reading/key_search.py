"""Finds the key of an entity that somebody has typed, or has pasted as an id."""

from contextlib import suppress

from durable_console._service.reading.entity_keys import KeySeen, read_key
from durable_console._service.reading.search import WorkflowFilter
from durable_console._service.reading.spellings import bare, respell
from durable_core import Store
from durable_flow.entities._records.forms import key_in, line_id


async def find_key(store: Store, name: str, typed: str) -> KeySeen | None:
    """Returns the entity's key that a text means, or `None`. Raises: `ValueError`.

    The exact text is tried first: a key may end in a space, or begin with the entity's name.
    """
    if found := await read_key(store, name, typed):
        return found
    text = bare(typed)
    readings = [text]
    if text.lower().startswith(f"{name.lower()}/"):
        rest = text[len(name) + 1 :]
        # `key_in` also finds the key in a request's id
        readings += [rest, key_in(f"{name}/{rest}")]
    else:
        readings.append(key_in(f"{name}/{text}") if "/" not in text else text)
    readings = [key for key in dict.fromkeys(readings) if key]
    for search in (read_key, _read_in_any_case):
        for key in readings:
            with suppress(ValueError):  # this candidate is not a valid key
                if found := await search(store, name, key):
                    return found
    return None


async def _read_in_any_case(store: Store, name: str, key: str) -> KeySeen | None:
    other = await respell(store, WorkflowFilter(name=name, prefix=line_id(name, key)))
    return None if other is None else await read_key(store, name, key_in(other.prefix))
