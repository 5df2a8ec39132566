"""Chooses the stores of a test whose cases need not all run on every store."""

from itertools import cycle

import pytest

SHARED_STORES = ("sqlite", "postgres", "redis")


def case_on(store, *values):
    """Returns a case for a store, which is slow if the store needs a server."""
    is_slow = store in ("postgres", "redis")
    return pytest.param(store, *values, marks=[pytest.mark.slow] if is_slow else [])


def on_store(name):
    """Runs a test of `shared_place` on this store alone."""
    return pytest.mark.parametrize("shared_place", [name], indirect=True)


def on_stores_in_turn(*cases):
    """Returns parameters for `shared_place` and the values of a case, which may be a tuple."""
    return [(store, *row) for store, row in zip(cycle(SHARED_STORES), _rows(cases))]


def in_memory_and_on(*stores):
    """Runs a test of `place` in memory, and on these stores."""
    cases = [case_on(store) for store in ("memory", *stores)]
    return pytest.mark.parametrize("place", cases, indirect=True)


in_memory_only = in_memory_and_on()


def mostly_in_memory(names, cases):
    """Parametrizes a test of `place`. All cases run in memory, and each other store gets one."""
    rows = _rows(cases)
    in_memory = [case_on("memory", *row) for row in rows]
    elsewhere = [case_on(store, *row) for store, row in zip(SHARED_STORES, cycle(rows))]
    return pytest.mark.parametrize(f"place, {names}", in_memory + elsewhere, indirect=["place"])


def _rows(cases):
    return [case if isinstance(case, tuple) else (case,) for case in cases]
