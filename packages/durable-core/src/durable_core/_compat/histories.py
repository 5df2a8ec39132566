"""What a history that was migrated from data format 1 needs besides `Records.adopt`. [RUN-OLD-KEYS]"""

from collections.abc import Set

from durable_core import keys
from durable_core.contract import Checkpointer, Client, Listed
from durable_core.errors import ReservedKey

# Format 1 did not reserve these prefixes. The engine does not act on a longer name with one of the first group. A name with one
# of the second collides only with the sleep, clock or read that its rest names. A new record in the third would be misread.
_UNUSED = (keys.CANCEL, keys.CANCELLED, keys.PARENT, keys.BEGAN, keys.ENDED)
_OF_CALLS = (keys.SLEEP, keys.CLOCK, keys.READ)
_MISREAD = (keys.CHILD, keys.AGAIN, keys.LIFE)


class FormerNames:
    """Lets one pass of a migrated workflow use names that format 1 allowed and that are reserved since.

    `recorded` are the keys from before the migration.
    """

    def __init__(self, workflow: str, recorded: Set[str]) -> None:
        self._workflow = workflow
        self._recorded = recorded
        self._names: set[str] = set()
        self._engine_keys: set[str] = set()

    def allow(self, name: str) -> bool:
        """Returns whether a call may have a reserved name, and notes that it has."""
        word, colon, rest = name.partition(":")
        prefix = word + colon
        is_usable = prefix in _UNUSED or prefix in _OF_CALLS or (prefix in _MISREAD and name in self._recorded)
        if not rest or not is_usable or name in self._engine_keys:
            return False
        self._names.add(name)
        return True

    def reserve(self, key: str) -> None:
        """Takes the key for the record of a sleep, a clock or a read. Raises: `ReservedKey` if it is another call's name."""
        if key in self._recorded or key in self._names:
            raise ReservedKey(self._workflow, key)
        self._engine_keys.add(key)


async def has_unknown_waits(client: Client, listed: Listed | None) -> bool:
    """Returns whether a workflow last paused in format 1, which did not store what it waits for."""
    checkpointer: Checkpointer[object] | None = getattr(client, "checkpointer", None)
    if checkpointer is None or listed is None or listed.waiting or listed.state in ("finished", "failed"):
        return False
    return keys.FORMAT in await checkpointer.load(listed.workflow)
