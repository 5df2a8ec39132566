"""Concurrency and rate limits: who holds a slot, and who waits."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from durable_console._service import queries
from durable_core import Store
from durable_core.contract import LimitSeen, WaitList

_RATE = ", a minute"  # ends the name of the slots of `Limit(per_minute=…)`


class Limits(NamedTuple):
    """The first limits that are in use, and whether there are more."""

    limits: Sequence[LimitSeen]
    has_more: bool


async def in_use(store: Store, limit: int) -> Limits:
    """Returns the limits with a holder or a waiter. Raises: `Misconfigured` without `WaitList`."""
    if not isinstance(store, WaitList):
        raise queries.unsupported(store, "list limits", WaitList)
    found = await store.limits(limit=limit + 1)
    return Limits([_without_counters(one) for one in found[:limit]], has_more=len(found) > limit)


def _without_counters(seen: LimitSeen) -> LimitSeen:
    """Empties the steps of a rate limit's holders: a slot there has a counter, not a step."""
    if not seen.name.endswith(_RATE):
        return seen
    return replace(seen, holders=tuple((workflow, "") for workflow, _ in seen.holders))
