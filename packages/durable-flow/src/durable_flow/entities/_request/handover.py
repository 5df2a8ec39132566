"""`Handover`: what the worker and the pass of a request leave for each other."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

type LastCheck = Callable[[Collection[str]], Awaitable[None]]
"""A check that may fail a request after it has returned. It gets the names of the calls made."""


@dataclass(slots=True)
class Handover:
    """What a worker and a request's pass tell each other.

    The worker sets the first two attributes, and the request sets the others before it returns.

    Attributes:
        lapses: How many leases have expired in a row before this turn.
        may_log_messages: Whether the log may show why a message is refused.
        report: The report for the key's workflow.
        check: The worker runs it once all branches are over, and then records the ending.
    """

    lapses: int = 0
    may_log_messages: bool = False
    report: object = None
    check: LastCheck | None = None
