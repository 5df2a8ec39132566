"""The queues of a store: their backlog, whether a worker serves them, and pausing."""

from dataclasses import dataclass
from datetime import datetime

from durable_console._service.fleet.state_counts import read_counts
from durable_console._service.fleet.workers import Fleet, read_fleet, read_profiles
from durable_console._service.reading import estimates, queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.search import UNFINISHED, WorkflowFilter
from durable_core import Store, keys
from durable_core.contract import Queues, offers


@dataclass(frozen=True, slots=True)
class QueueReport:
    """A queue as in `QueueSeen`, whether a worker serves it, and when one was last heard from."""

    queue: str
    paused: bool
    due: int
    oldest: datetime | None
    asked: datetime | None
    has_worker: bool
    is_estimate: bool = False
    is_full: bool = False
    worker_seen: datetime | None = None
    is_worker_late: bool = False

    @property
    def status(self) -> str:
        """One of "paused", "no worker", "late heartbeat", "full" and "active"."""
        if self.paused:
            return "paused"
        if self.is_worker_late:
            return "late heartbeat"
        if self.is_full:
            return "full"
        return "active" if self.has_worker else "no worker"

    @property
    def is_in_trouble(self) -> bool:
        """Whether its status needs attention."""
        return self.is_stalled or self.status == "late heartbeat"

    @property
    def is_stalled(self) -> bool:
        """Whether workflows are due that no worker is there to take."""
        return bool(self.due) and self.status == "no worker"


async def reports(store: Store, *, exact: bool = False) -> list[QueueReport]:
    """Returns all queues. Raises: `Misconfigured` for a store without `Queues`."""
    _with_queues(store, "list queues")
    return describe(*await together(read_backlogs(store, exact=exact), read_fleet(store)))


async def read_backlogs(store: Store, *, exact: bool = False) -> estimates.Backlogs:
    """Returns all queues, and none for a store that cannot list them."""
    if not offers(store, Queues):
        return estimates.Backlogs(())
    if exact:
        return estimates.Backlogs(await store.queues())
    return await estimates.read_backlogs(store)


def describe(backlogs: estimates.Backlogs, fleet: Fleet) -> list[QueueReport]:
    """Returns the queues, each with whether a worker serves it."""
    seen, is_estimate = backlogs
    return [
        QueueReport(
            one.queue,
            one.paused,
            one.due,
            one.oldest,
            one.asked,
            fleet.has_worker(one),
            is_estimate,
            fleet.is_full(one.queue),
            fleet.last_seen(one),
            fleet.is_late(one.queue),
        )
        for one in seen
    ]


async def set_paused(store: Store, queue: str, *, paused: bool) -> bool:
    """Pauses or resumes a queue, and returns whether the store had listed it before."""
    keys.check_queue(queue)
    queues = _with_queues(store, "pause or resume a queue")
    is_known = any(one.queue == queue for one in (await estimates.read_backlogs(queues)).queues)
    await (queues.pause_queue(queue) if paused else queues.resume_queue(queue))
    return is_known


async def counts(store: Store, queue: str = "", *, exact: bool = False) -> estimates.Counts:
    """Counts workflows by state. With the store's own `queue`, only the unfinished ones in it."""
    if not queue:
        return await read_counts(store, exact=exact)
    found = estimates.Counts(dict.fromkeys(UNFINISHED, 0))
    for one in await WorkflowFilter(queue=queue).all(store):
        found[one.state] += 1
    return found


def _with_queues(store: Store, ability: str) -> Queues:
    if not offers(store, Queues):
        raise queries.unsupported(store, ability, Queues)
    return store


async def is_queue_in_use(store: Store, queue: str) -> bool:
    """Returns whether a queue has a worker, a pause or an unfinished run."""
    seen, _ = await read_backlogs(store)
    known = {one.queue for one in seen} | {one.queue for one in await read_profiles(store)}
    return queue in known or bool((await WorkflowFilter(queue=queue).page(store, 1)).workflows)
