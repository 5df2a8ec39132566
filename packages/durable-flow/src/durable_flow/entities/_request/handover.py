"""`Handover`: what the worker and the pass of a request leave for each other."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

type LastCheck = Callable[[Collection[str]], Awaitable[None]]
"""May fail a request that has returned. Gets the names of all calls that its code has come to."""


@dataclass(slots=True)
class Handover:
    """The worker sets the first two, and the request sets the others right before it returns.

    Attributes:
        lapses: How many leases have expired in a row before this turn.
        may_log_messages: Whether the log may show why a message is refused.
        report: The report for the line.
        check: The worker runs it once all branches are over, and then records the ending.
    """

    lapses: int = 0
    may_log_messages: bool = False
    report: object = None
    check: LastCheck | None = None
