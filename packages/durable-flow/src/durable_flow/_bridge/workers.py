"""Tells the workers that are alive from those that the store still remembers."""

from datetime import datetime, timedelta

from durable_core import Store
from durable_core.contract import Roster, WorkerSeen, offers

_SILENT = timedelta(seconds=90)  # `WorkerSeen.at` of a worker that polls may be a minute old


class WorkerStatus(WorkerSeen):
    """A `WorkerSeen` that also says whether the worker is alive. Equals the `WorkerSeen`.

    Attributes:
        is_active: Whether the worker takes work, also if it is full. False from the start of its
            shutdown, and a minute after it was killed at the latest.
    """

    is_active: bool = False

    def __init__(self, worker: str, at: datetime, holds: int, *, is_active: bool = False) -> None:
        super().__init__(worker, at, holds)
        vars(self).update(is_active=is_active)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, WorkerSeen):
            return NotImplemented
        return (self.worker, self.at, self.holds) == (other.worker, other.at, other.holds)

    def __hash__(self) -> int:
        return hash(WorkerSeen(self.worker, self.at, self.holds))


async def read_workers(store: Store) -> list[WorkerStatus]:
    """Returns the store's list. A worker without a profile is alive until it falls silent."""
    listed = await store.workers()
    profiles = await store.roster() if offers(store, Roster) else ()
    announced = {profile.worker for profile in profiles}
    active = {profile.worker for profile in profiles if profile.is_active}
    silent_before = await store.scheduler.now() - _SILENT
    for seen in listed:
        if seen.worker not in announced and (seen.holds or seen.at >= silent_before):
            active.add(seen.worker)
    return [
        WorkerStatus(one.worker, one.at, one.holds, is_active=one.worker in active)
        for one in listed
    ]
