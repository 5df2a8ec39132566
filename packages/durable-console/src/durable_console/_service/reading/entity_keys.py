"""Lists the keys of an entity, a page at a time, with what each is doing."""

from collections.abc import Sequence
from datetime import datetime
from typing import Literal, NamedTuple

from durable_console._service.reading import other_queues
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.entities import has_name_of_entity
from durable_console._service.reading.queries import FAILING
from durable_core import Store, keys
from durable_core.contract import Listed
from durable_flow.entities._records.forms import key_in, line_id
from durable_flow.entities._records.listing import list_keys
from durable_flow.entities._records.seen import is_idle_line
from durable_flow.runtime import status

_AT_ONCE = 25  # how many keys are read concurrently


class KeySeen(NamedTuple):
    """The status of an entity key's workflow (`line`), and of the request that it waits for."""

    line: Listed
    request: Listed | None

    @property
    def key(self) -> str:
        """The key as the application gives it."""
        return key_in(self.line.workflow)

    @property
    def trouble(self) -> Listed | None:
        """The failed or retrying workflow that holds up the key: its own, or its request."""
        return next((one for one in self if one is not None and one.state in FAILING), None)

    @property
    def condition(self) -> Literal["idle", "busy", "held up"]:
        """Whether the key is idle, busy, or held up by a failure, as `durable show` prints it."""
        if self.trouble is not None:
            return "held up"
        is_at_rest = self.line.state in ("waiting", "sleeping")
        return "idle" if is_at_rest and is_idle_line(self.line) else "busy"

    @property
    def next_timer(self) -> datetime | None:
        """When the next timer of an idle key fires."""
        return self.line.due if self.condition == "idle" else None

    @property
    def changed(self) -> datetime | None:
        """When a worker last looked at it, or else when it got its last message."""
        return self.line.moved or self.line.last


class KeyPage(NamedTuple):
    """Some keys. `after` is the key at which the next page goes on, if there is one."""

    keys: Sequence[KeySeen]
    after: str | None = None


async def is_entity(store: Store, name: str) -> bool:
    """Returns whether the store shows a name to be that of an entity."""
    return await has_name_of_entity(store, f"{name}/")


async def read_keys(store: Store, name: str, *, after: str | None, limit: int) -> KeyPage:
    """Returns the keys that have a state or an unhandled message. Raises: `ValueError`."""
    if after:
        keys.check_workflow(line_id(name, after))
    found = await list_keys(store, name, after=after or None, limit=limit + 1)
    shown = found[:limit]
    seen: list[KeySeen | None] = []
    for first in range(0, len(shown), _AT_ONCE):
        batch = shown[first : first + _AT_ONCE]
        seen += await together(*(read_key(store, name, key) for key in batch))
    return KeyPage([one for one in seen if one], shown[-1] if len(found) > limit else None)


async def read_key(store: Store, name: str, key: str) -> KeySeen | None:
    """Reads one key, or returns `None` if it has no state and no message. Raises: `ValueError`."""
    line = await _read_unfinished(store, line_id(name, key))
    if line is None:
        return None
    requests = (wait.key for wait in line.waiting if wait.kind == "child")
    request = next(requests, None)
    return KeySeen(line, None if request is None else await _read_unfinished(store, request))


async def _read_unfinished(store: Store, workflow: str) -> Listed | None:
    one = await status(store, workflow)
    if one is None or one.state == "finished":
        return None
    return await other_queues.in_own_queue(store, one)
