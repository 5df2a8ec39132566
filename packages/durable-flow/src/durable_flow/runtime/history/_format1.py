"""Reads histories of data format 1 that a store has migrated.

Clauses: [RUN-OLD-KEYS]
"""

from collections.abc import Mapping, Set
from itertools import takewhile

from durable_core import keys
from durable_core.backend.format1 import was_migrated
from durable_core.contract import Checkpointer, Client, Listed
from durable_core.errors import ReservedKey

# The engine would mistake a format 1 step with exactly one of these names for its own record.
_MISREAD = (keys.CANCEL, keys.CANCELLED, keys.PARENT, keys.LIFE)


class FormerNames:
    """Lets one pass of a workflow use names that format 1 allowed and that are reserved since.

    `recorded` are the keys that are known to be of format 1: those from before the migration.

    Raises: `ReservedKey` if the engine would mistake one of these for its own record, such as the
    request to cancel.
    """

    def __init__(self, workflow: str, recorded: Set[str]) -> None:
        for key in _MISREAD:
            if key in recorded:
                raise ReservedKey(workflow, key)
        self._workflow = workflow
        self._recorded = recorded
        self._names: set[str] = set()
        self._engine_keys: set[str] = set()

    def allow(self, name: str) -> bool:
        """Returns whether a call may use a reserved name, and if so marks the name as used."""
        is_replayed = name in self._recorded and name.startswith((keys.AGAIN, keys.LIFE))
        if not (is_replayed or keys.is_former_name(name)) or name in self._engine_keys:
            return False
        self._names.add(name)
        return True

    def reserve(self, key: str) -> None:
        """Takes the key for the record of a sleep, clock, read or child.

        Raises: `ReservedKey` if it is another call's name.
        """
        if key in self._recorded or key in self._names:
            raise ReservedKey(self._workflow, key)
        self._engine_keys.add(key)


def has_former_outcome(records: Mapping[str, object]) -> bool:
    """Returns whether the outcome was stored in data format 1.

    That format had no cancellations, so an outcome that looks like one is a return value.
    """
    return keys.FORMAT in records and keys.OUTCOME in takewhile(keys.FORMAT.__ne__, records)


async def has_unknown_waits(client: Client, listed: Listed | None) -> bool:
    """Returns whether a workflow last paused in format 1, which did not store what it waits for."""
    checkpointer: Checkpointer[object] | None = getattr(client, "checkpointer", None)
    if (
        checkpointer is None
        or listed is None
        or listed.waiting
        or listed.state in ("finished", "failed")
    ):
        return False
    return await was_migrated(checkpointer, listed.workflow)
