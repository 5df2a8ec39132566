"""Finds the live workers that would harm a workflow which the kernel has marked.

A worker of 0.14 or an earlier release cannot read the mark. It ends such a workflow as cancelled
without its cleanup, or fails it and its parent. One of 0.15 leaves it to others.
"""

from collections.abc import Collection, Sequence
from datetime import timedelta

from durable_core.contract import Catalog, Durable, Roster, WorkerProfile, WorkerSeen
from durable_core.history._profiles import minor_version_in, respects_mark

_SILENT = timedelta(minutes=2)  # the store may note a worker's poll a minute late
_MOST_NAMED = 5
_FIRST_ON_ROSTER = 4  # the minor version


def _announced(profiles: Sequence[WorkerProfile], queues: Collection[str | None]) -> list[str]:
    """`None` stands for all queues."""
    serving = (one for one in profiles if None in queues or one.queue in queues)
    return sorted({one.worker for one in serving if one.is_active and not respects_mark(one)})


async def find_older_workers(store: Durable, queues: Collection[str | None]) -> list[str]:
    """Returns the names of such workers, also of those that are too old to announce themselves."""
    profiles = await store.roster() if isinstance(store, Roster) else ()
    found = _announced(profiles, queues)
    if not isinstance(store, Catalog):
        return found
    if ancient := list(filter(_is_ancient, await store.workers())):
        since = await store.scheduler.now() - _SILENT
        found += (one.worker for one in ancient if one.at >= since and one.worker not in found)
    return found


def _is_ancient(seen: WorkerSeen) -> bool:
    minor = minor_version_in(seen.worker)
    return minor is not None and minor < _FIRST_ON_ROSTER


def describe_older_workers(names: Sequence[str]) -> str:
    """Returns what is wrong with such workers, and what to do."""
    shown = ", ".join(map(repr, names[:_MOST_NAMED]))
    if len(names) > _MOST_NAMED:
        shown += f" and {len(names) - _MOST_NAMED} more"
    said = (
        f"{shown} may be of release 0.14 or older, which would cancel the workflows of "
        "this release without their cleanup. Stop each such worker, or upgrade it to 0.15 first. "
        "One that was killed counts for another minute or two"
    )
    if all(minor_version_in(name) is not None for name in names):
        return said
    return f"{said}. If a worker with a name of its own runs 0.15, end that name with @0.15"
