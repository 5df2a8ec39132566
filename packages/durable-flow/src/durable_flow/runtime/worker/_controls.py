"""What the rest of flow and the console need of a `Worker`, beyond its public interface."""

from collections.abc import Callable

from durable_core.contract import Delivery
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._features import load_registrations
from durable_flow.runtime.worker._loop.loop import TakesTurns
from durable_flow.runtime.worker._loop.queues import queue_names, views_of
from durable_flow.runtime.worker._loop.routing import is_postponed
from durable_flow.runtime.worker._loop.startup import default_worker_name
from durable_flow.runtime.worker._settings import PassObserver, queue_of_pass
from durable_flow.runtime.worker._shutdown.left_threads import LeftThreads

__all__ = [
    "PassObserver",
    "burst_of",
    "default_worker_name",
    "delivery_of",
    "end_for_restart",
    "is_postponed",
    "left_threads_of",
    "load_registrations",
    "queue_names",
    "queue_of_pass",
    "share_name",
    "views_of",
    "work_in_burst",
]


def left_threads_of[E](worker: Worker[E]) -> LeftThreads:
    """Returns the tracker of step threads that outlive their steps, for the latest run."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]


def is_running[E](worker: Worker[E]) -> bool:
    """Returns whether a worker's `run` has begun, and has not ended."""
    return worker._loop is not None  # pyright: ignore[reportPrivateUsage]


def is_serving[E](worker: Worker[E]) -> bool:
    """Returns whether a worker is running, and is neither stopping nor stalled."""
    loop = worker._loop  # pyright: ignore[reportPrivateUsage]
    return loop is not None and loop.is_taking and not loop.stalls.is_stalled


def can_take_work[E](worker: Worker[E]) -> bool:
    """Returns whether a worker is running, and its store has shown that it gives out work."""
    loop = worker._loop  # pyright: ignore[reportPrivateUsage]
    return loop is not None and loop.can_take_work


def end_for_restart[E](worker: Worker[E], before: Callable[[], None]) -> None:
    """Makes a worker call `before`, end its passes and raise, if its store cannot recover.

    Clauses: [RUN-WORK-RESTART]
    """
    worker._before_restart = before  # pyright: ignore[reportPrivateUsage]


def work_in_burst[E](worker: Worker[E], burst: TakesTurns) -> None:
    """Makes a worker's `run` return once it has nothing to do. [RUN-WORK-BURST]"""
    worker._burst = burst  # pyright: ignore[reportPrivateUsage]


def share_name[E](worker: Worker[E]) -> None:
    """Tells a worker that its replacement will have its name. [RUN-WORK-SHARED-NAME]"""
    worker._shares_name = True  # pyright: ignore[reportPrivateUsage]


def burst_of[E](worker: Worker[E]) -> TakesTurns | None:
    """Returns what `work_in_burst` has set."""
    return worker._burst  # pyright: ignore[reportPrivateUsage]


def delivery_of[E](worker: Worker[E], workflow: str, token: int) -> Delivery | None:
    """Returns the delivery for which a worker runs this pass, or `None` if there is none."""
    loop = worker._loop  # pyright: ignore[reportPrivateUsage]
    assert loop is not None
    turns = loop._by_workflow.get(workflow, ())  # pyright: ignore[reportPrivateUsage]
    return next((one.lease.turn.delivery for one in turns if one.holder.token == token), None)
