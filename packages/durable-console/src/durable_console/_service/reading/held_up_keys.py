"""Finds the keys of entities that a failure holds up, for the overview and `durable doctor`.

It lists only failed and retrying runs, and reads one record for each name among them. So idle keys
cost nothing, and the constants below bound the rest.
"""

from collections import defaultdict
from collections.abc import Sequence, Set
from typing import NamedTuple

from durable_console._service.reading.catalogs import name_catalog
from durable_console._service.reading.entities import read_roles
from durable_console._service.reading.queries import FAILING, LATE, name_of
from durable_console._service.text.formatting import count
from durable_core import Store
from durable_core.contract import Listed, State
from durable_flow.entities._records.forms import line_of

_PAGE = 200
_MOST_PAGES = 10  # for each state
_MOST_NAMES = 50
_ENOUGH = 20  # after this many runs of one name, the search skips to the next name


class HeldUpKeys(NamedTuple):
    """The held up keys of one entity.

    `first` is what holds up one of them: a request or a line. `failed` counts the failed requests.
    """

    first: Listed
    number: int
    are_all: bool
    failed: int

    @property
    def line(self) -> str:
        """The workflow id of the key that `first` holds up."""
        return line_of(self.first.workflow)

    @property
    def others(self) -> str:
        """A sentence on the other keys, or ""."""
        if self.number == 1:
            return ""
        more = count(self.number - 1, "more key", "more keys")
        verb = "is" if self.number == 2 else "are"
        at_least = "" if self.are_all else "at least "
        return f"So {verb} {at_least}{more} of {name_of(self.line)}."


class HeldUp(NamedTuple):
    """The held up keys, with one entry for each entity. Unless `are_all`, some may be missing."""

    entities: Sequence[HeldUpKeys]
    are_all: bool


class Sample(NamedTuple):
    """The first runs of each name in one state.

    `cut_short` has the names with further runs. `has_all_names` is false if a name may be missing.
    """

    runs: Sequence[Listed]
    cut_short: Set[str]
    has_all_names: bool


async def find_held_up_keys(
    store: Store, queue: str = "", retrying: Sample | None = None
) -> HeldUp:
    """Returns the held up keys of one queue, or by default of all.

    A run that has only just begun to retry does not count. `retrying` saves a read, if the caller
    already has that sample.
    """
    began_before = await store.scheduler.now() - LATE
    by_name = defaultdict[str, list[Listed]](list)
    cut_short = set[str]()
    are_all = True
    for state in FAILING:
        known = retrying if state == "retrying" else None
        sample = known or await sample_by_name(store, state, queue)
        cut_short |= sample.cut_short
        are_all = are_all and sample.has_all_names
        for one in sample.runs:
            # Only a request can fail permanently, never the key's own workflow.
            if state == "failed":
                may_hold_up = one.workflow != line_of(one.workflow)
            else:
                may_hold_up = one.first is not None and one.first <= began_before
            if may_hold_up and (name := name_of(one.workflow)):
                by_name[name].append(one)
    names = list(by_name)[:_MOST_NAMES]
    roles = await read_roles(store, [by_name[name][0].workflow for name in names])
    found: list[HeldUpKeys] = []
    for name in names:
        runs = by_name[name]
        if runs[0].workflow in roles:
            lines = {line_of(one.workflow) for one in runs}
            failed = sum(one.state == "failed" for one in runs)
            found.append(HeldUpKeys(runs[0], len(lines), name not in cut_short, failed))
    return HeldUp(found, are_all and len(names) == len(by_name))


async def sample_by_name(store: Store, state: State, queue: str = "") -> Sample:
    """Returns the first runs of each name in a state, in one queue or by default in all."""
    catalog = name_catalog(store)  # `workflows` may not know the states in other queues
    runs: list[Listed] = []
    skipped = set[str]()
    after: str | None = None
    for _ in range(_MOST_PAGES):
        if catalog is None:
            page = await store.workflows(state=state, after=after, limit=_PAGE)
            runs += [one for one in page if not (queue and one.other_queue)]
        else:
            page = await catalog.workflows_by_name(
                queue=queue or None, state=state, after=after, limit=_PAGE
            )
            runs += page
        if len(page) < _PAGE:
            return Sample(runs, skipped, has_all_names=True)
        after = page[-1].workflow
        name = name_of(after)
        if name and sum(name_of(one.workflow) == name for one in runs) >= min(_ENOUGH, _PAGE):
            after = max(after, f"{name}/\U0010ffff")
            skipped.add(name)
    return Sample(runs, skipped, has_all_names=False)
