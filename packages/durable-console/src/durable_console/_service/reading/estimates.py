"""Counts for pages and gauges: estimated where the store says that exact ones are expensive."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from durable_core.contract import (
    Catalog,
    CountEstimator,
    QueueEstimator,
    Queues,
    QueueSeen,
    State,
    offers,
)


class Counts(dict[State, int]):
    """How many workflows are in each state, and whether those numbers are estimates."""

    def __init__(self, by_state: Mapping[State, int], *, is_estimate: bool = False) -> None:
        super().__init__(by_state)
        self.is_estimate = is_estimate


class Backlogs(NamedTuple):
    """The queues of a store, and whether their `due` and `oldest` are estimates."""

    queues: Sequence[QueueSeen]
    is_estimate: bool = False


async def read_counts(store: Catalog) -> Counts:
    """Returns the number of workflows in each state."""
    estimate = await store.estimate_counts() if offers(store, CountEstimator) else None
    if estimate is None:
        return Counts(await store.counts())
    return Counts(estimate, is_estimate=True)


async def read_backlogs(store: Queues) -> Backlogs:
    """Returns all queues."""
    estimate = await store.estimate_queues() if offers(store, QueueEstimator) else None
    if estimate is None:
        return Backlogs(await store.queues())
    return Backlogs(estimate, is_estimate=True)


def about(is_estimate: bool) -> str:
    """Returns the prefix of a number: "about " for an estimate, and otherwise ""."""
    return "about " if is_estimate else ""
