"""Reads the stored input of a group of children: a list whose first entry has the settings."""

from typing import cast

from durable_core.codec import first_by_value
from durable_core.contract import Recorded

# If a group has options, the first entry of its stored input has `[settings, options]` under this
# key.
WITH_OPTIONS = "needs a worker of 0.8 or later"


def split_head(head: dict[str, object]) -> tuple[object, object]:
    """Returns the settings and the options in the first entry of a group's input."""
    settings, options = cast("tuple[object, object]", head.get(WITH_OPTIONS, (head, None)))
    return settings, options


def differ_only_in_queue(store: object, given: object, stored: object) -> bool:
    """Returns whether two group inputs are equal but for the queue, which a deploy may change."""
    recorded = Recorded(_without_queue(stored), first=False)
    return first_by_value(store, _without_queue(given), recorded).first


def _without_queue(group_input: object) -> list[object]:
    # The cast holds because `Batch.as_input` built the input.
    head, *rest = cast("list[dict[str, object]]", group_input)
    settings, options = split_head(head)
    return [{**cast("dict[str, object]", settings), "queue": ""}, options, *rest]
