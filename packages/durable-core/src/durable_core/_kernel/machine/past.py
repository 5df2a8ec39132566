"""`Past`: all that a replay knows of the engine that has begun its history."""

from typing import Protocol

from durable_core._kernel.calls import Call
from durable_core._kernel.machine.order import Delivery, Hold


class Past(Protocol):
    """Puts the endings of the earlier engine into `Journal.translated`. See `_translation`."""

    def note_call(self, call: Call) -> bool:
        """Notes a call as it is made. Returns whether it has returned without any wait."""
        ...

    def repeats_wait(self, key: str, previous: str) -> bool:
        """Returns whether a later wait for a signal has repeated the previous one, unrecorded."""
        ...

    def take_next(self) -> Delivery | Hold | None:
        """Is asked whenever the workflow is quiet, and before the order."""
        ...
