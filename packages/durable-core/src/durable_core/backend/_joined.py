"""Tells a store from a joined client, which only writes in the application's transaction.

A wrapper may have only one half of a store, so ask for the half that you use.
"""

from typing import TypeGuard

from durable_core.contract import Durable


def can_read(client: object) -> TypeGuard[Durable]:
    """Returns whether a client has a store's records."""
    return hasattr(client, "checkpointer")


def can_schedule(client: object) -> TypeGuard[Durable]:
    """Returns whether a client has a store's queue and clock."""
    return hasattr(client, "scheduler")


def is_joined(client: object) -> bool:
    """Returns whether an object is a joined client: it can write, but cannot read records."""
    return hasattr(client, "arrive") and not can_read(client)
