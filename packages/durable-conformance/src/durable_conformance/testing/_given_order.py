"""Gives a resumed run the order of the run without a crash, so that races end as they did."""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import cast

from durable_core import keys


def order_by_pass(
    records: Mapping[str, object], pass_ends: Sequence[int], at: int
) -> list[list[object]]:
    """Returns the order records after a crash at `at` records, for each pass from that one on.

    `pass_ends` says how many records there were at the end of each pass.
    """
    items = list(records.items())
    bounds = [at, *(end for end in pass_ends if end >= at)]
    return [
        [value for key, value in items[first:last] if key.startswith(keys.ORDER)]
        for first, last in pairwise(bounds)
    ]


def next_order_key(records: Mapping[str, object]) -> str:
    """Returns the key of the next order record."""
    count = sum(key.startswith(keys.ORDER) for key in records)
    return f"{keys.ORDER}{count + 1}"


def has_left_order(records: Mapping[str, object], given: Mapping[str, object]) -> bool:
    """Returns whether a run has skipped a position of the order in the `given` records."""
    own = (records[key] for key in records.keys() - given.keys() if key.startswith(keys.ORDER))
    for record in own:
        entries = cast("Mapping[str, Sequence[object]]", record)["order"]  # as the engine writes
        if any(isinstance(entry, Mapping) and "skip" in entry for entry in entries):
            return True
    return False
