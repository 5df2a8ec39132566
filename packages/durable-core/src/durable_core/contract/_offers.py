"""Finds out whether a store has an optional protocol."""

from collections.abc import Callable
from functools import cache
from typing import (
    TypeIs,
    get_protocol_members,
    is_protocol,
)

from durable_core.contract._features.catalog import RecordSearch, Roster
from durable_core.contract._features.queues import QueueViews
from durable_core.contract._speed.catalog import StartOrder, TakenCatalog
from durable_core.contract._speed.reads import StartReporter, ValueSearch, Watchable
from durable_core.contract._speed.workers import Affinity, Filer, Finisher, Pipelined

_NOT_FORWARDED = (
    Watchable,
    Pipelined,
    Affinity,
    QueueViews,
    RecordSearch,
    Filer,
    Finisher,
    StartReporter,
    StartOrder,
    TakenCatalog,
    ValueSearch,
    Roster,
)


def offers[T](store: object, protocol: Callable[..., T], /) -> TypeIs[T]:
    """Returns whether a store, a part of one or a codec has the members of a protocol.

    `offers` also finds members that a wrapper forwards with `__getattr__`, unless the protocol says
    that only the class counts. `isinstance` does not find those. A member that is `None`
    counts as absent.

    Args:
        store: The object to ask.
        protocol: A protocol of the contract.

    Example:
        ```python
        if offers(store, ExistenceCheck):
            print(await store.is_listed("order/42"))
        ```
    """
    holder = type(store) if protocol in _NOT_FORWARDED else store
    for name in _members_of(protocol):  # noqa: SIM110 - `all` costs a frame for each name
        if getattr(holder, name, None) is None:
            return False
    return True


@cache
def _members_of(protocol: type) -> frozenset[str]:
    if not is_protocol(protocol):
        raise TypeError(f"offers() needs a protocol, not {protocol!r}")
    return frozenset(name for name in get_protocol_members(protocol) if not name.startswith("_"))
