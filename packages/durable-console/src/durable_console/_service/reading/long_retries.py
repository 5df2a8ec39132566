"""Finds the runs that keep failing, for the overview, `durable doctor` and a gauge.

No store lists when a run began to fail, so that takes its history. The constants below bound what
one search reads, however many runs are retrying and however long they have been.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import chain, zip_longest
from typing import NamedTuple

from durable_console._service.reading import other_queues
from durable_console._service.reading.catalogs import name_catalog
from durable_console._service.reading.queries import name_of
from durable_core import NotParsed, Store
from durable_core.contract import Listed
from durable_flow._timeline.streaks import estimate_pass_streak, read_step_streak

LONG = timedelta(hours=2)
"""How long a run must fail to be reported. The default `Retry()` gives up within 107 minutes."""

_PAGE = 200
_PAGES_IN_FULL = 5  # after these, a name that fills a page is skipped
_MOST_PAGES = 20
_MOST_HISTORIES = 50


class LongRetry(NamedTuple):
    """A run, and the time from its first to its last failure in a row."""

    workflow: str
    lasted: timedelta


class LongRetries(NamedTuple):
    """One long-failing run per name, the longest first. Unless `are_all`, some may be missing."""

    runs: Sequence[LongRetry]
    are_all: bool


async def find_long_retries(store: Store, queue: str = "") -> LongRetries:
    """Returns the runs that have been failing for `LONG` or more, in one queue or in all."""
    runs, are_all = await _sample_retrying(store, queue)
    # Add the due and running ones: a run whose attempts time out may spend little time as retrying.
    runs += await store.due(await store.scheduler.now(), limit=_PAGE)
    runs += await store.workflows(state="running", limit=_PAGE)
    if queue:
        own_queue = other_queues.own_queue(store) or queue
        runs = [one for one in runs if queue == (one.other_queue or own_queue)]
    found: dict[str, LongRetry] = {}
    histories_left = _MOST_HISTORIES
    for one in _likeliest_first(runs):
        name = name_of(one.workflow)
        if name in found:
            continue
        lasted = estimate_pass_streak(one)
        if lasted < LONG and not histories_left:
            are_all = False
        elif lasted < LONG:
            histories_left -= 1
            try:
                lasted = await read_step_streak(store.checkpointer, one)
            except NotParsed:  # this process lacks the codec or its key
                are_all = False
        if lasted >= LONG:
            found[name] = LongRetry(one.workflow, lasted)
    return LongRetries(sorted(found.values(), key=lambda one: -one.lasted), are_all)


def _likeliest_first(runs: Sequence[Listed]) -> Iterator[Listed]:
    """Returns the runs that are old enough. The names take turns, so that none hides another."""
    by_name = defaultdict[str, list[Listed]](list)
    for one in sorted(runs, key=lambda one: one.records + (one.attempt or 1), reverse=True):
        if one.first and one.failed_at and one.failed_at - one.first >= LONG:
            by_name[name_of(one.workflow)].append(one)
    return filter(None, chain.from_iterable(zip_longest(*by_name.values())))


async def _sample_retrying(store: Store, queue: str) -> tuple[list[Listed], bool]:
    """Returns the first retrying runs of each name, and whether those are all."""
    catalog = name_catalog(store)  # `workflows` may not know the states in other queues
    runs: list[Listed] = []
    after: str | None = None
    has_skipped = False
    for number in range(1, _MOST_PAGES + 1):
        if catalog is None:
            page = await store.workflows(state="retrying", after=after, limit=_PAGE)
        else:
            page = await catalog.workflows_by_name(
                queue=queue or None, state="retrying", after=after, limit=_PAGE
            )
        runs += page
        if len(page) < _PAGE:
            return runs, not has_skipped
        after = page[-1].workflow
        name = name_of(after)
        if number >= _PAGES_IN_FULL and name and name == name_of(page[0].workflow):
            after = max(after, f"{name}/\U0010ffff")
            has_skipped = True
    return runs, False
