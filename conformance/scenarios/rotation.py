"""Gives each case of a test one store, where the case does not depend on the store."""

from itertools import cycle

SHARED_STORES = ("sqlite", "postgres", "redis")


def on_stores_in_turn(*cases):
    """Returns parameters for `shared_place` and the values of a case, which may be a tuple."""
    rows = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [(store, *row) for store, row in zip(cycle(SHARED_STORES), rows)]
