"""Helpers that every store needs for the names of queues, `NameCatalog` and `Roster`."""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from enum import Enum
from typing import get_args

from durable_core.contract import Listed, NameSeen, State
from durable_core.keys import check_limit, check_name, check_queue, storable

__all__ = ["ROSTER_PERIOD", "NameFilter", "Tally", "checked_queue", "name_of", "storable_names"]

ROSTER_PERIOD = timedelta(minutes=10)
"""How long `Roster.roster` shows a profile."""


def checked_queue(queue: str) -> str:
    """Returns a queue's name as a plain string, also if it was given as a member of a `StrEnum`.

    Raises:
        TypeError: The name is not a string.
        ValueError: Some store could not hold the name.
    """
    name: str = queue.value if isinstance(queue, Enum) else queue
    check_queue(name)
    return name


def name_of(workflow: str) -> str:
    """Returns the name under which a workflow is counted: see `NameSeen`."""
    name, slash, _ = workflow.partition("/")
    return name if slash else ""


def storable_names(names: Sequence[str] | None) -> tuple[str, ...] | None:
    """Returns the names of a worker's functions in a form that every store can hold."""
    return None if names is None else tuple(map(storable, names))


class NameFilter:
    """The filters of `NameCatalog.workflows_by_name`.

    Attributes:
        name: The name to match, or `None` for all.
        queue: The queue to match, or `None` for all.
        state: The state to match, or `None` for all.
        prefix: How every matching id begins.
        is_empty: Whether nothing can match, because the state is one without a wakeup.

    Raises:
        ValueError: Some store could not search for a filter, or the limit is below 1.
    """

    def __init__(
        self, name: str | None, queue: str | None, state: State | None, limit: int
    ) -> None:
        check_limit(limit)
        if name is not None and name != "":
            check_name(name, "name")
            if "/" in name:
                raise ValueError(f"a name is the part of an id before its first /, not {name!r}")
        if queue is not None:
            check_queue(queue)
        if state is not None and state not in get_args(State):
            raise ValueError(f"state must be one of {', '.join(get_args(State))}, not {state!r}")
        self.name: str | None = name
        self.queue: str | None = queue
        self.state: State | None = state
        self.prefix: str = f"{name}/" if name else ""
        self.is_empty: bool = state in ("waiting", "finished")

    def matches(self, listed: Listed, own_queue: str) -> bool:
        """Returns whether a workflow belongs on the page of a store of `own_queue`."""
        return (
            _is_counted(listed)
            and self.name in (None, name_of(listed.workflow))
            and self.queue in (None, listed.other_queue or own_queue)
            and self.state in (None, listed.state)
        )


class Tally:
    """Adds up the rows of `NameCatalog.counts_by_name`."""

    def __init__(self) -> None:
        self._counts: dict[tuple[str, str], Counter[State]] = {}
        self._oldest: dict[tuple[str, str], datetime] = {}
        self._estimated: set[tuple[str, str]] = set()

    def add(
        self,
        name: str,
        queue: str,
        state: State,
        count: int,
        due: datetime | None,
        *,
        is_estimate: bool = False,
    ) -> None:
        """Adds `count` workflows in one state. `due` is when the first of them is or was due."""
        row = name, queue
        self._counts.setdefault(row, Counter())[state] += count
        if state == "due" and due is not None:
            self._oldest[row] = min(due, self._oldest.get(row, due))
        if is_estimate:
            self._estimated.add(row)

    def add_listed(self, listed: Listed, own_queue: str) -> None:
        """Counts one workflow that a store of `own_queue` has listed, if it has a wakeup."""
        if _is_counted(listed):
            queue = listed.other_queue or own_queue
            self.add(name_of(listed.workflow), queue, listed.state, 1, listed.due)

    def rows(self) -> list[NameSeen]:
        """Returns the rows in the order of name and queue."""
        return [
            NameSeen(
                *row,
                due=counts["due"],
                running=counts["running"],
                retrying=counts["retrying"],
                sleeping=counts["sleeping"],
                failed=counts["failed"],
                oldest=self._oldest.get(row),
                is_estimate=row in self._estimated,
            )
            for row, counts in sorted(self._counts.items())
            if counts.total()
        ]


def _is_counted(listed: Listed) -> bool:
    has_wakeup = listed.due is not None or listed.state == "failed"
    return has_wakeup and listed.state != "finished"
