"""Lets a store save reads for a caller who waits for a result. [DUR-RESULT]

`result` and `watch` are separate calls, so a store has to read in each of them. A store may offer
`watching(workflow)`: a context manager that yields both methods for one caller. Its `watch` then
knows what the last `result` has seen, and `result` may return any outcome that the workflow had at
some moment inside the `with`.

A stream's reader checks regularly whether its workflow was deleted. A store may offer
`is_listed(workflow)` for that, if it costs less than a row of the catalog.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from datetime import timedelta
from typing import Protocol

from durable_core.contract import Failed, Finished


class Watcher(Protocol):
    """The methods of a store with which a caller waits for a result."""

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended."""
        ...

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns when the result may have changed, or after `wait`."""
        ...


def watching(store: Watcher, workflow: str, wait: timedelta) -> AbstractContextManager[Watcher]:
    """Returns the store's watcher for one caller, or else the store itself."""
    # Of the class: a wrapper that passes unknown names on must still get the calls of `result`.
    offered: Callable[[Watcher, str], AbstractContextManager[Watcher]] | None = getattr(
        type(store), "watching", None
    )
    return offered(store, workflow) if offered is not None and wait else nullcontext(store)


def existence_check(store: object) -> Callable[[str], Awaitable[bool]] | None:
    """Returns the store's `is_listed`, if it has one."""
    return getattr(store, "is_listed", None)
