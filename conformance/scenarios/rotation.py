"""Gives each case of a test one store, where the case does not depend on the store."""

from itertools import cycle

import pytest

SHARED_STORES = ("sqlite", "postgres", "redis")


def on_store(name):
    """Runs a test of `shared_place` on this store alone."""
    return pytest.mark.parametrize("shared_place", [name], indirect=True)


def on_stores_in_turn(*cases):
    """Returns parameters for `shared_place` and the values of a case, which may be a tuple."""
    rows = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [(store, *row) for store, row in zip(cycle(SHARED_STORES), rows)]
