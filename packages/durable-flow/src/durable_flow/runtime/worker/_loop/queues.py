"""What a worker has once for each queue. Slots, threads, the cache and the shutdown are shared.

[RUN-QUEUES] A worker with `queues` serves exactly those, and announces itself in each. A pass gets
    the store's view of its queue, so its children and its handler stay there. The worker refuses a
    store without `QueueViews`, unless the only queue is the store's own.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import cast

from durable_core.contract import Durable, NamedQueue, QueueViews, offers
from durable_core.engines.values import as_queue
from durable_core.errors import Misconfigured
from durable_core.keys import check_queue
from durable_flow.runtime._engine.listening.watch import Watch, shared_watch
from durable_flow.runtime.worker._loop.announcements import Announcer
from durable_flow.runtime.worker._loop.routing import Router
from durable_flow.runtime.worker._settings import WorkerSettings, queue_of_pass


class ServedQueue[E]:
    """One queue in one run of a worker."""

    def __init__(self, settings: WorkerSettings[E], router: Router[E]) -> None:
        self.settings: WorkerSettings[E] = settings
        self.name: str | None = _queue_of(settings.durable)
        self.router: Router[E] = router
        self.watch: Watch = Watch(settings.durable.checkpointer)
        self.announcer: Announcer = Announcer(settings, router)
        self.held: int = 0  # how many of the worker's slots this queue's turns occupy
        self.failures: int = 0  # consecutive failures of the store's `begin`
        self.has_answered: bool = False  # whether a `begin` has ever succeeded

    def enter(self) -> None:
        """Makes this the queue of the turns that the current task starts."""
        shared_watch.set(self.watch)
        queue_of_pass.set(self.name)


def queue_names(queues: object) -> list[str]:
    """Returns the distinct names in the argument `queues`. Raises: `TypeError`, `ValueError`."""
    if isinstance(queues, str | Mapping) or not isinstance(queues, Iterable):
        raise TypeError(f"queues must be a list such as ['mail', 'reports'], not {queues!r}")
    # The loop below checks that each is a valid name.
    names = [as_queue(queue) for queue in cast("Iterable[str]", queues)]
    if not names:
        raise ValueError("queues must not be empty: omit it to serve the store's own queue")
    for name in names:
        check_queue(name)
    return list(dict.fromkeys(names))


def views_of[E](store: Durable[E], queues: Sequence[str] | None) -> list[Durable[E]]:
    """Returns a store for each queue. Raises: `Misconfigured`."""
    if queues is None or list(queues) == [_queue_of(store)]:
        return [store]
    if not offers(store, QueueViews):
        raise Misconfigured(
            f"one worker cannot serve the queues {list(queues)} on {type(store).__name__}, which "
            "lacks the protocol QueueViews (the SQLite, Postgres and Redis stores have it): "
            "run a worker for each queue, on a store that is opened for it"
        )
    return [store.in_queue(queue) for queue in queues]


def _queue_of[E](store: Durable[E]) -> str | None:
    return store.scheduler.queue if offers(store.scheduler, NamedQueue) else None


class _SettingsOnView:
    def __init__(self, settings: object, view: object) -> None:
        self._settings = settings
        self.durable = view

    def __getattr__(self, name: str) -> object:
        return getattr(self._settings, name)


def on_view[E](settings: WorkerSettings[E], view: Durable[E]) -> WorkerSettings[E]:
    """Returns a live proxy of a worker's settings, whose store is the view of one queue."""
    if view is settings.durable:
        return settings
    # The proxy forwards every other attribute, so it can stand in for the settings.
    return cast("WorkerSettings[E]", _SettingsOnView(settings, view))
