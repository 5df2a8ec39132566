"""Counts the runs that still need each version of a workflow function."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from durable_console._service.fleet.workers import read_profiles
from durable_console._service.reading import other_queues, queries
from durable_core import Store, keys
from durable_core.contract import Listed, WorkerProfile
from durable_flow.runtime._interface.histories import Beginning, Inspection, has_version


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


async def list_needing_code(store: Store, name: str) -> list[Listed]:
    """Returns the unfinished and failed runs of a name, or of all names, in all queues."""
    # List all states in one scan. A scan for each state would miss workflows that change meanwhile.
    everything = queries.all_in(store, None, f"{name}/" if name else "")
    return [one async for one in everything if one.state != "finished"]


async def count_versions(store: Store, runs: Iterable[Listed]) -> list[VersionReport]:
    """Reads the version of each run. Raises: `NotParsed` if the codec cannot read one."""
    groups = defaultdict[_Group, list[Listed]](list)
    bound = set[str]()  # the runs that are tied to their version
    for one in runs:
        if not one.workflow.startswith(keys.OWN_WORKFLOWS):
            queue = one.other_queue or other_queues.own_queue(store)
            records = await store.checkpointer.load(one.workflow)
            beginning = Inspection(records).beginning(one)
            if beginning.version is not None:
                bound.add(one.workflow)
            version = _version_to_keep(beginning, one)
            groups[_Group(queries.name_of(one.workflow), version, queue)].append(one)
    profiles = await read_profiles(store) if groups else ()
    reports = [_report(group, found, bound, profiles) for group, found in groups.items()]
    return sorted(reports, key=lambda one: (one.name, not one.version, one.version, one.queue))


def _version_to_keep(beginning: Beginning, one: Listed) -> int | None:
    """Returns the version that a run needs, or `None` if it has not begun.

    A run without a recorded version counts as version 1 if it may be in its first step, or have
    failed there.
    """
    may_be_first = beginning.was_tried or one.state in ("running", "failed")
    return beginning.version or (1 if may_be_first else None)


def _report(
    group: _Group, runs: Sequence[Listed], bound: set[str], profiles: Sequence[WorkerProfile]
) -> VersionReport:
    name, version, queue = group
    serving = [one for one in profiles if one.is_active and one.queue == queue]
    workers = None
    if version is not None and profiles:
        workers = sum(has_version(one, name, version) for one in serving)
    example = next((one for one in runs if one.workflow in bound), runs[0]).workflow
    has_name = any(name in (one.names or ()) for one in serving)
    is_missing = workers == 0 and has_name and example in bound
    failed = sum(one.state == "failed" for one in runs)
    return VersionReport(
        name, version, queue, len(runs) - failed, failed, workers, example, is_missing
    )
