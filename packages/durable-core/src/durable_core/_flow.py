"""What `durable-flow` and `durable-console` need from core beyond its public names.

Both pin core's minor version, so a name here may change with each one. Nobody else may import this
module: a store, the conformance kit and `durable-ai` work with every later core below 1.0.
"""

from typing import TYPE_CHECKING

from durable_core.backend._wrappers import prefers

if TYPE_CHECKING:  # a client must not load the worker
    from durable_core.contract import E
    from durable_core.worker import Worker
    from durable_core.worker._left_threads import LeftThreads
from durable_core.history._give_up import GIVE_UP, HoldUp, open_hold_up

__all__ = ["GIVE_UP", "HoldUp", "left_threads_of", "open_hold_up", "prefers"]


def left_threads_of(worker: "Worker[E]") -> "LeftThreads":
    """Returns the threads that the steps of a worker's latest run have left behind."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]
