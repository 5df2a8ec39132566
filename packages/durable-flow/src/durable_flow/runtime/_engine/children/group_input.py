"""The stored input of a group of children: its head, and then the numbers and items."""

from typing import cast

from durable_core.codec import first_by_value
from durable_core.contract import Recorded

# The stored key of the settings and the options, in the head of a group that has options.
WITH_OPTIONS = "needs a worker of 0.8 or later"


def split_head(head: dict[str, object]) -> tuple[object, object]:
    """Returns the settings and the options."""
    settings, options = cast("tuple[object, object]", head.get(WITH_OPTIONS, (head, None)))
    return settings, options


def differ_only_in_queue(store: object, given: object, stored: object) -> bool:
    """Returns whether two inputs are of the same work. A deploy may have changed the queue."""
    recorded = Recorded(_without_queue(stored), first=False)
    return first_by_value(store, _without_queue(given), recorded).first


def _without_queue(group_input: object) -> list[object]:
    head, *rest = cast("list[dict[str, object]]", group_input)  # from `Batch.as_input`
    settings, options = split_head(head)
    return [{**cast("dict[str, object]", settings), "queue": ""}, options, *rest]
