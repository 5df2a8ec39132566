"""The name of a workflow function, the keys of its runs, and the ids that they make."""

from enum import Enum
from typing import (
    cast,
)
from uuid import UUID

from durable_core import keys
from durable_core.codec import as_name
from durable_core.errors import Misconfigured, shortened
from durable_flow.runtime.events import log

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


def _looks_like_id(name: str, key: Key) -> bool:
    return isinstance(key, str) and key.startswith(f"{name}/")


def refuse_id(name: str, method: str, key: Key) -> None:
    """Raises `ValueError` if the key of an unknown run looks like an id.

    The run with that id is not read, because a key may come from a user: the tenant "order" makes
    the key "order/acme/1" from the number "acme/1". Nor does the error show whether it exists.
    """
    if _looks_like_id(name, key):
        raise ValueError(
            f"workflow {name!r} has no run with the key {shortened(key)}: {method}() takes a key "
            f"and not an id, so leave out {name + '/'!r}"
        )


class IdWarning:
    """The warning that a method has got an id in place of a key."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._has_warned = False

    def is_due(self, key: Key) -> bool:
        """Returns whether the key looks like an id, and the warning has not been logged yet."""
        return _looks_like_id(self._name, key) and not self._has_warned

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
