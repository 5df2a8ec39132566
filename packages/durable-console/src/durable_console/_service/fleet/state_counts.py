"""Counts the workflows of all queues by state, also where the store knows only its own queue."""

from collections.abc import Sequence

from durable_console._service.reading import estimates, other_queues
from durable_console._service.reading.catalogs import name_catalog
from durable_core import Store
from durable_core.contract import Locator, NameSeen, State, offers

_TAKEN_FOR_WAITING: tuple[State, ...] = ("due", "retrying", "sleeping")


async def read_counts(store: Store, *, exact: bool = False) -> estimates.Counts:
    """Returns the counts. Even `exact` ones are estimates where a `Locator` has no others."""
    counts = estimates.Counts(await store.counts()) if exact else await estimates.read_counts(store)
    catalog = name_catalog(store)
    if catalog is None or not offers(store, Locator) or not counts["waiting"]:
        return counts
    return correct_counts(store, counts, await catalog.counts_by_name())


def correct_counts(
    store: Store, counts: estimates.Counts, by_name: Sequence[NameSeen]
) -> estimates.Counts:
    """Moves the workflows of other queues, which a `Locator` counts as waiting, to their states."""
    if name_catalog(store) is None or not offers(store, Locator):
        return counts
    elsewhere = [row for row in by_name if row.queue != other_queues.own_queue(store)]
    is_estimate = counts.is_estimate or any(row.is_estimate for row in elsewhere)
    corrected = estimates.Counts(counts, is_estimate=is_estimate)
    for state in _TAKEN_FOR_WAITING:
        moved = min(corrected["waiting"], sum(getattr(row, state) for row in elsewhere))
        corrected[state] += moved
        corrected["waiting"] -= moved
    return corrected
