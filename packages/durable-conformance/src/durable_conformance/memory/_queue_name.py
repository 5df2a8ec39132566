"""Accepts a `StrEnum` as a queue's name."""

from enum import Enum

from durable_core.keys import check_queue


def checked_queue(queue: str) -> str:
    """Returns the name as a plain string. Raises: `TypeError`, `ValueError`."""
    # No case: the contract asks for plain strings.
    name: str = queue.value if isinstance(queue, Enum) else queue
    check_queue(name)
    return name
