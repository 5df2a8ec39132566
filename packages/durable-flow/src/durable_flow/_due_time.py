"""A default in the signatures of the clients, which load the schedules only to use them."""

from typing import Final


class _DueTime:
    def __repr__(self) -> str:
        return "DUE_TIME"


DUE_TIME: Final[object] = _DueTime()
"""The default of `input=`: each run gets the run's due time."""
