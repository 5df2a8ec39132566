"""Limits the number of items of an `each` or a `children`."""

import sys
from collections.abc import Iterable, Sized
from itertools import islice

from durable_core import keys
from durable_core._records.records import Records
from durable_core.backend import _sizes, sizes
from durable_core.contract import T
from durable_core.errors import Misconfigured


def items_of(records: Records, key: str, items: Iterable[T]) -> list[T]:
    """Returns the items of an `each` or a `children` as a list. [RUN-SIZE]

        await run.each("page", fetch, pages)  # has begun, and a deploy lowers `SizeLimits(items=)`

    The limit applies only to a call without records, or the deploy would fail this workflow.
    Test: `test_an_each_that_has_begun_goes_on_under_a_lower_limit`.

    Raises: `Misconfigured` for a set, `TooLarge`.
    """
    if isinstance(items, (set, frozenset)):
        raise Misconfigured(
            f"run.each({key!r}, ...) was given a set, whose order differs between processes: "
            "after a restart, results would be matched to the wrong items. Write sorted(items)"
        )
    limit = records.limits.items
    rest = iter(items)
    listed = list(islice(rest, min(limit + 1, sys.maxsize)))  # an iterator may never end
    if len(listed) <= limit:
        return listed
    prefixes = (key, f"{key}, group")  # of its steps or children, and of its groups of children
    if any(keys.call_of(record).rpartition(" ")[0] in prefixes for record in records):
        return [*listed, *rest]  # it began under a higher limit
    count = f"{len(items):,}" if isinstance(items, Sized) else f"at least {len(listed):,}"
    workflow = records.workflow
    raise sizes.refusal(workflow, key, f"it has {count} items", limit, "items", _sizes.ITEMS_REMEDY)
