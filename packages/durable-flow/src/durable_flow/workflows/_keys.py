"""The name of a workflow function, the keys of its runs, and the ids that they make."""

from collections.abc import Callable
from enum import Enum
from typing import (
    cast,
)
from uuid import UUID

from durable_core import keys
from durable_core.codec import as_name
from durable_core.errors import Misconfigured, shortened
from durable_flow.runtime import client
from durable_flow.runtime.events import log
lazy from durable_flow._timeline.status import read_status

Key = int | str | UUID
"""The value that identifies one workflow of a function, such as the primary key of an order."""


def check_name(name: str) -> str:
    """Returns the name of a workflow function as plain text. Raises: `Misconfigured`."""
    if not isinstance(cast("object", name), str) or name in ("", "<lambda>") or "/" in name:
        raise Misconfigured(
            f"a workflow needs a name without a slash, and has {shortened(name)}: write "
            "@workflow(name='order')"
        )
    if name.startswith(keys.SCHEDULE):
        raise Misconfigured(
            f"the workflow name {name!r} is reserved for schedules: use another name"
        )
    name = as_name(name)
    keys.check_workflow(name)
    return name


def id_of(name: str, key: Key) -> str:
    """Implements `Workflow.id`."""
    if isinstance(key, bool) or not isinstance(cast("object", key), (int, str, UUID)):
        raise TypeError(
            f"the key of a workflow {name!r} is an int, a str or a UUID, and not {shortened(key)}"
        )
    if key == "":
        raise ValueError(f"the key of a workflow {name!r} must not be empty")
    text = key.value if isinstance(key, Enum) else key
    workflow = f"{name}/{text}"
    keys.check_workflow(workflow)
    return workflow


async def find_id(store: client.Store, name: str, key: Key, to_id: Callable[[Key], str]) -> str:
    """Returns the id for a key or an id. Text that may be either is a key if a run has that key."""
    if not isinstance(key, str) or not key.startswith(f"{name}/"):
        return to_id(key)
    as_id = to_id(key.partition("/")[2])
    try:
        as_key = to_id(key)
    except ValueError:  # too long for a key
        return as_id
    return as_id if await read_status(store, as_key) is None else as_key


class IdWarning:
    """The warning that a method has got an id in place of a key."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._has_warned = False

    def is_due(self, key: Key) -> bool:
        """Returns whether the key looks like an id, and the warning has not been logged yet."""
        looks_like_id = isinstance(key, str) and key.startswith(f"{self._name}/")
        return looks_like_id and not self._has_warned

    def log(self, method: str, key: Key) -> None:
        """Warns once if the key of an unknown run looks like an id, which a valid key may do."""
        if not self.is_due(key):
            return
        self._has_warned = True
        log.warning(
            "workflow %r has no run with the key %r: %s() takes a key and not an id, so pass %r",
            self._name,
            key,
            method,
            str(key).removeprefix(f"{self._name}/"),
        )
