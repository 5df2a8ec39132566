"""Tells the workers that are alive from those that the store still remembers."""

from collections import defaultdict
from datetime import datetime, timedelta

from durable_core import Store
from durable_core.contract import Roster, WorkerSeen, offers

_SILENT = timedelta(seconds=90)  # `WorkerSeen.at` of a worker that polls may be a minute old


class WorkerStatus(WorkerSeen):
    """A `WorkerSeen` that also says whether the worker is alive. Equals the `WorkerSeen`.

    Attributes:
        is_active: Whether the worker takes work, also if it is full. False from the start of its
            shutdown, and a minute after it was killed at the latest.
        queues: The queues in which it has announced that it takes work, sorted by name.
    """

    is_active: bool = False
    queues: tuple[str, ...] = ()

    def __init__(
        self,
        worker: str,
        at: datetime,
        holds: int,
        *,
        is_active: bool = False,
        queues: tuple[str, ...] = (),
    ) -> None:
        super().__init__(worker, at, holds)
        vars(self).update(is_active=is_active, queues=queues)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, WorkerSeen):
            return NotImplemented
        return (self.worker, self.at, self.holds) == (other.worker, other.at, other.holds)

    def __hash__(self) -> int:
        return hash(WorkerSeen(self.worker, self.at, self.holds))


async def read_workers(store: Store) -> list[WorkerStatus]:
    """Returns the workers that the store lists, and whether each is alive.

    A worker that has announced no profile is alive while it holds a claim or has polled lately.
    """
    listed = await store.workers()
    profiles = await store.roster() if offers(store, Roster) else ()
    announced = {profile.worker for profile in profiles}
    queues = defaultdict[str, tuple[str, ...]](tuple)
    for profile in profiles:
        if profile.is_active:
            queues[profile.worker] += (profile.queue,)
    active = set(queues)
    silent_before = await store.scheduler.now() - _SILENT
    for seen in listed:
        if seen.worker not in announced and (seen.holds or seen.at >= silent_before):
            active.add(seen.worker)
    return [
        WorkerStatus(
            one.worker, one.at, one.holds, is_active=one.worker in active, queues=queues[one.worker]
        )
        for one in listed
    ]
