"""`DUE_TIME`, in its own module so that clients can use it without loading the schedules."""

from typing import Final


class _DueTime:
    def __repr__(self) -> str:
        return "DUE_TIME"


DUE_TIME: Final[object] = _DueTime()
"""The default of `input=`: each run gets the run's due time."""
