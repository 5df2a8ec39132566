"""How a pass has ended, as returned by `resume`."""

from collections.abc import Iterable
from datetime import datetime
from typing import Generic

from durable_core.contract import T_co, Value, Wait


class Completed(Value, Generic[T_co]):  # noqa: UP046 - declares variance
    """The workflow is finished.

    Attributes:
        value: The workflow function's result, as read back from the store.
    """

    value: T_co


class Sleeping(Value):
    """The workflow waits, with a deadline.

    Attributes:
        key: The wait that is due first.
        due: When that wait is due.
        waiting: The sorted keys of all awaited values and sleeps.
        listening: The keys of all receives.
    """

    key: str
    due: datetime
    waiting: tuple[str, ...]
    listening: tuple[str, ...]


class Blocked(Value):
    """The workflow waits for a value or a message, without a deadline.

    Attributes:
        waiting: As in `Sleeping`.
        listening: As in `Sleeping`.
    """

    waiting: tuple[str, ...]
    listening: tuple[str, ...]


Outcome = Completed[T_co] | Sleeping | Blocked
"""How a pass ended."""


def folded(waits: Iterable[Wait]) -> Sleeping | Blocked:
    """Returns the outcome of a suspended pass: the earliest deadline wins, then the least key.

    Clauses: [RUN-RESUME-OUTCOME]
    """
    reached = sorted(waits, key=lambda wait: wait.key)
    waiting = tuple(wait.key for wait in reached if wait.kind != "message")
    listening = tuple(wait.key for wait in reached if wait.kind == "message")
    dues = [(wait.due, wait.key) for wait in reached if wait.due is not None]
    if not dues:
        return Blocked(waiting, listening)
    due, key = min(dues)
    return Sleeping(key, due, waiting, listening)
