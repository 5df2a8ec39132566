"""Chooses the queue of a new key for a message that a worker sends.

A key stays in the queue of its first message. A worker's own queue is a poor default for that,
because it was chosen for the workflow or the job that happens to send.

[RUN-ENTITY-QUEUE] If an entity has no `queue=`, a key that a step, a job, `run.ask` or `then`
    starts gets the sender's queue if a worker there has the entity. Otherwise it gets a queue with
    such a worker, and "default" before any other. If no worker has the entity, and the sender's
    queue has workers and is not "default", the message to a new key is refused. A process asks the
    store for an entity's workers once a minute. That needs `Roster`, which a joined client lacks.
    A worker of one bare function does not count as having the entity, but prevents the refusal.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple, cast
from weakref import WeakKeyDictionary

from durable_core import keys
from durable_core.contract import Client, Durable, NamedQueue, Roster, WorkerProfile, offers
from durable_core.engines.stores import load_at_least, monotonic_of
from durable_flow.runtime._interface.histories import split_mark

_DEFAULT = "default"
_TRUSTED_FOR = 60.0  # seconds for which the queues of an entity's workers are cached


class _Served(NamedTuple):
    """The queues in which a worker has an entity."""

    queues: frozenset[str]
    until: float  # by the store's monotonic clock


# The cache of those queues, by store and entity name.
_served: WeakKeyDictionary[object, dict[str, _Served]] = WeakKeyDictionary()


async def queue_for_new_key(client: Client, line: str, wanted: str | None = None) -> str | None:
    """Returns the queue to name in a message. The store ignores it if the key exists.

    `wanted` is the queue to use if it has the entity, and `None` stands for that of the store.

    Raises: `LookupError`, which unlike an error of this library is retried.
    """
    # Not `offers`, which misses the roster of the worker's store when another event loop uses it.
    if not hasattr(client, "roster"):
        return wanted
    store = cast("Durable", client)  # only a whole store has a roster
    own = wanted or queue_of(client)
    name = line.partition("/")[0]
    queues = _recall(store, name)
    if not queues:
        workers = await cast("Roster", store).roster()
        queues = _queues_with(name, workers)
        if not queues:
            if own != _DEFAULT and _names_all_functions(own, workers):
                await _refuse_if_new(store, line, own)
            return wanted
        _remember(store, name, queues)
    if own in queues:
        return wanted
    return _DEFAULT if _DEFAULT in queues else min(queues)


def queue_of(client: Client) -> str:
    """Returns the queue of a store, for a message that names none."""
    # Only a whole store gets here, and never a client that has joined a transaction.
    scheduler = cast("object", cast("Durable", client).scheduler)
    return scheduler.queue if offers(scheduler, NamedQueue) else _DEFAULT


def _queues_with(name: str, workers: Sequence[WorkerProfile]) -> frozenset[str]:
    """Returns the queues of the workers that have an entity.

    Stopped workers count only if none is active, since a deploy may be in progress.
    """
    able = [worker for worker in workers if name in (worker.names or ())]
    active = [worker for worker in able if worker.is_active]
    return frozenset(worker.queue for worker in active or able)


def _names_all_functions(queue: str, workers: Sequence[WorkerProfile]) -> bool:
    """Returns whether a queue has workers, and all of them announce their functions' names.

    A worker of one bare function announces no name, and that function may wrap an entity.
    """
    profiles = [split_mark(worker)[1] for worker in workers if worker.queue == queue]
    return bool(profiles) and all(profile.names is not None for profile in profiles)


def _recall(store: object, name: str) -> frozenset[str]:
    with suppress(KeyError, TypeError):  # not every store can be a weak key
        served = _served[store][name]
        if monotonic_of(store)() < served.until:
            return served.queues
    return frozenset()


def _remember(store: object, name: str, queues: frozenset[str]) -> None:
    served = _Served(queues, monotonic_of(store)() + _TRUSTED_FOR)
    with suppress(TypeError):
        _served.setdefault(store, {})[name] = served


async def _refuse_if_new(store: Durable, line: str, queue: str) -> None:
    records = await load_at_least(store.checkpointer, line, [keys.STARTED, keys.OUTCOME])
    if keys.STARTED not in records or keys.OUTCOME in records:
        raise LookupError(
            f"the message to {line!r} was not sent, because no worker has that entity, and its new "
            f"key could wait forever in the queue {queue!r}: start a worker that has the entity, "
            "or give the entity queue="
        )
