"""Concurrency and rate limits: who holds a slot, and who waits."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from durable_console._service import queries
from durable_core import Store
from durable_core.contract import LimitSeen, WaitList


class Limits(NamedTuple):
    """The first limits that are in use, and whether there are more."""

    limits: Sequence[LimitSeen]
    has_more: bool


async def in_use(store: Store, limit: int) -> Limits:
    """Returns the limits with a holder or a waiter. Raises: `Misconfigured` without `WaitList`."""
    if not isinstance(store, WaitList):
        raise queries.unsupported(store, "list limits", WaitList)
    found = await store.limits(limit=limit + 1)
    return Limits(found[:limit], has_more=len(found) > limit)
