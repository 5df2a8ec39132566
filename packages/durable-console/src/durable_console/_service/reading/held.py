"""Finds the held workflows, for the overview, `list --stuck`, `durable doctor` and a gauge.

No store lists them. They are among the retrying workflows, and among the due and the running ones
while their next attempt waits for a worker or runs. A status shows the hold, so no history is read.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from durable_console._service.reading import other_queues
from durable_console._service.reading.catalogs import name_catalog
from durable_console._service.reading.queries import MAY_BE_HELD, name_of
from durable_core import Store
from durable_core.contract import Listed, State
from durable_flow.runtime._interface.histories import HeldAt, held_at

QUICK = 2
"""How many pages of each state the overview reads in full. It is few, since that page refreshes."""

THOROUGH = 100
"""How many pages of each state a CLI command reads in full."""

_PAGE = 1_000
_SAMPLE = 100  # how many workflows of each name are read after the full pages
_MOST_SAMPLES = 20


class HeldRun(NamedTuple):
    """A workflow, and what holds it."""

    listed: Listed
    at: HeldAt

    @property
    def workflow(self) -> str:
        """Its id."""
        return self.listed.workflow


class HeldGroup(NamedTuple):
    """The runs of one name that are held for the same reason: the first, and their number."""

    first: HeldRun
    number: int

    @property
    def others(self) -> int:
        """The number of runs in the group, not counting the first."""
        return self.number - 1


class HeldRuns(NamedTuple):
    """Held workflows. Unless `are_all`, there may be more."""

    runs: Sequence[HeldRun]
    are_all: bool = True

    @classmethod
    def among(cls, workflows: Sequence[Listed], *, are_all: bool = True) -> HeldRuns:
        """Picks the held workflows from a list of statuses."""
        return cls([HeldRun(one, at) for one in workflows if (at := held_at(one))], are_all)

    @property
    def groups(self) -> list[HeldGroup]:
        """The runs grouped by name, error and call, the largest group first."""
        numbers = Counter((name_of(one.workflow), one.at) for one in self.runs)
        first = {(name_of(one.workflow), one.at): one for one in reversed(self.runs)}
        return [HeldGroup(first[cause], number) for cause, number in numbers.most_common()]


async def find_held(store: Store, queue: str = "", *, pages: int = QUICK) -> HeldRuns:
    """Returns the held workflows of one queue, or by default of all."""
    # By id, because a workflow that changes its state during the search may be listed twice.
    found: dict[str, HeldRun] = {}
    are_all = True
    for state in MAY_BE_HELD:
        in_state = await _search(store, state, queue, pages)
        found |= {one.workflow: one for one in in_state.runs}
        are_all = are_all and in_state.are_all
    # Read the retrying ones again: a running attempt may have ended after their first read.
    if are_all:
        found |= {one.workflow: one for one in (await _search(store, "retrying", queue, 1)).runs}
    return HeldRuns([found[workflow] for workflow in sorted(found)], are_all)


async def _search(store: Store, state: State, queue: str, pages: int) -> HeldRuns:
    """Returns the held workflows in one state.

    After `pages` full pages it only samples each name, so that one name's backlog hides no other.
    """
    found: list[HeldRun] = []
    after: str | None = None
    has_skipped = False
    for number in range(1, pages + _MOST_SAMPLES + 1):
        size = _PAGE if number <= pages else _SAMPLE
        page = await _read(store, state, queue, after, size)
        found += HeldRuns.among([one for one in page if _is_in(store, one, queue)]).runs
        if len(page) < size:
            return HeldRuns(found, are_all=not has_skipped)
        after = page[-1].workflow
        if number > pages and (name := name_of(after)) and name == name_of(page[0].workflow):
            after = max(after, f"{name}/\U0010ffff")
            has_skipped = True
    return HeldRuns(found, are_all=False)


async def _read(
    store: Store, state: State, queue: str, after: str | None, limit: int
) -> Sequence[Listed]:
    catalog = name_catalog(store)  # `workflows` may not know the states in other queues
    if catalog is None:
        return await store.workflows(state=state, after=after, limit=limit)
    return await catalog.workflows_by_name(
        queue=queue or None, state=state, after=after, limit=limit
    )


def _is_in(store: Store, one: Listed, queue: str) -> bool:
    return not queue or queue == (one.other_queue or other_queues.own_queue(store) or queue)
