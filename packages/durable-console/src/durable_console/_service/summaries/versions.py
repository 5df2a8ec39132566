"""Counts the runs that still need each version of a workflow function."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import NamedTuple

from durable_console._service.fleet.workers import read_profiles
from durable_console._service.reading import other_queues, queries
from durable_console._service.reading.beginnings import read_beginnings
from durable_core import Store, keys
from durable_core.contract import Listed, WorkerProfile
from durable_flow.runtime._interface.histories import Beginning, has_version

_AT_ONCE = 1_000  # runs in one read
_MOST_OF_STATE = 2_000  # runs that `find_missing_versions` reads


@dataclass(frozen=True, slots=True)
class VersionReport:
    """The runs of one version in one queue.

    Attributes:
        version: `None` for the runs that have not begun.
        unfinished: How many have neither finished nor failed.
        workers: How many active workers have the version, or `None` if that is unknown.
        example: The id of one of the runs.
        is_missing: Whether workers have the name, and none of them has the version.
    """

    name: str
    version: int | None
    queue: str
    unfinished: int
    failed: int
    workers: int | None
    example: str
    is_missing: bool


class _Group(NamedTuple):
    name: str
    version: int | None
    queue: str


@dataclass(slots=True)
class _Tally:
    example: str
    is_example_bound: bool = False  # whether that run is tied to its version
    unfinished: int = 0
    failed: int = 0

    def add(self, run: Listed, *, is_bound: bool) -> None:
        if is_bound and not self.is_example_bound:
            self.example, self.is_example_bound = run.workflow, True
        if run.state == "failed":
            self.failed += 1
        else:
            self.unfinished += 1


async def list_needing_code(store: Store, name: str | None) -> list[Listed]:
    """Returns the unfinished and failed runs of a name, or of all names, in all queues."""
    # List all states in one scan. A scan for each state would miss workflows that change meanwhile.
    everything = queries.all_in(store, None, f"{name}/" if name else "")
    runs = [one async for one in everything if one.state != "finished"]
    if name == "":
        return [one for one in runs if not queries.name_of(one.workflow)]
    if name:  # a worker also gives the function an id that is only its name
        bare = await store.workflows(prefix=name, limit=1)
        runs += [one for one in bare if one.workflow == name and one.state != "finished"]
    return runs


async def count_versions(store: Store, runs: Iterable[Listed]) -> list[VersionReport]:
    """Reads the version of each run. Raises: `NotParsed` if the codec cannot read one."""
    tallies: dict[_Group, _Tally] = {}
    own_queue = other_queues.own_queue(store)
    of_users = (one for one in runs if not one.workflow.startswith(keys.OWN_WORKFLOWS))
    for batch in batched(of_users, _AT_ONCE, strict=False):
        for one, beginning in zip(batch, await read_beginnings(store, batch), strict=True):
            version = _version_to_keep(beginning, one)
            group = _Group(queries.name_of(one.workflow), version, one.other_queue or own_queue)
            if group not in tallies:
                tallies[group] = _Tally(one.workflow)
            tallies[group].add(one, is_bound=beginning.version is not None)
    profiles = await read_profiles(store) if tallies else ()
    reports = [_report(group, tally, profiles) for group, tally in tallies.items()]
    return sorted(reports, key=lambda one: (one.name, not one.version, one.version, one.queue))


async def find_missing_versions(store: Store) -> tuple[list[VersionReport], bool]:
    """Returns the versions that runs wait for, or will, and whether all runs were read."""
    runs: list[Listed] = []
    are_all = True
    for state in "retrying", "due", "sleeping", "waiting":
        page = await store.workflows(state=state, limit=_MOST_OF_STATE)
        are_all = are_all and len(page) < _MOST_OF_STATE
        runs += page
    return [one for one in await count_versions(store, runs) if one.is_missing], are_all


def _version_to_keep(beginning: Beginning, one: Listed) -> int | None:
    """Returns the version that a run needs, or `None` if it has not begun.

    A run without a recorded version counts as version 1 if it may be in its first step, or have
    failed there.
    """
    may_be_first = beginning.was_tried or one.state in ("running", "failed")
    return beginning.version or (1 if may_be_first else None)


def _report(group: _Group, tally: _Tally, profiles: Sequence[WorkerProfile]) -> VersionReport:
    name, version, queue = group
    serving = [one for one in profiles if one.is_active and one.queue == queue]
    workers = None
    if version is not None and profiles:
        workers = sum(has_version(one, name, version) for one in serving)
    has_name = any(name in (one.names or ()) for one in serving)
    is_missing = workers == 0 and has_name and tally.is_example_bound
    return VersionReport(
        name, version, queue, tally.unfinished, tally.failed, workers, tally.example, is_missing
    )
