"""Gives a resumed run the order of the run without a crash, so that races end as they did."""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from durable_conformance.testing._history import is_order, skips_event


def order_by_pass(
    records: Mapping[str, object], pass_ends: Sequence[int], at: int
) -> list[list[object]]:
    """Returns the order records after a crash at `at` records, for each pass from that one on.

    `pass_ends` says how many records there were at the end of each pass.
    """
    items = list(records.items())
    bounds = [at, *(end for end in pass_ends if end >= at)]
    return [
        [value for key, value in items[first:last] if is_order(key)]
        for first, last in pairwise(bounds)
    ]


def has_left_order(records: Mapping[str, object], given: Mapping[str, object]) -> bool:
    """Returns whether a run has skipped a position of the order in the `given` records."""
    own = (records[key] for key in records.keys() - given.keys() if is_order(key))
    return any(map(skips_event, own))
