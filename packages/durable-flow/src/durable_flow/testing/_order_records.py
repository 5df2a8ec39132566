"""Edits the records of the order of parallel calls, to resume a run from a cut of its history.

A resumed run gets the order of the run without a crash, so that races end as they did. Of the test
tools, only this module knows how the engine stores an order: the others ask a `Reader`.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import cast

from durable_core import keys


def is_order(key: str) -> bool:
    """Returns whether a key is that of an order record."""
    return key.startswith(keys.ORDER)


def next_order_key(records: Mapping[str, object]) -> str:
    """Returns the key of the next order record."""
    order = [records[key] for key in records if is_order(key)]
    gaps = sum(map(_precedes_gap, order))
    return f"{keys.ORDER}{len(order) + gaps + 1}"


def _precedes_gap(order: object) -> bool:
    """Returns whether an order record names an engine, after which one key number is skipped."""
    match order:
        case {"order": [{"engine": int()}]}:
            return True
        case _:
            return False


def _skips_event(order: object) -> bool:
    """Returns whether an order record removes an event of an earlier one."""
    # The engine stores each order record in this form.
    changes = cast("Mapping[str, Sequence[object]]", order)["order"]
    return any(isinstance(change, Mapping) and "skip" in change for change in changes)


def changes_timers(order: object) -> bool:
    """Returns whether an order record notes the deadline or the end of an asyncio timer."""
    return isinstance(order, Mapping) and "deadlines" in order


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
    return any(map(_skips_event, own))
