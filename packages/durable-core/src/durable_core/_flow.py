"""What `durable-flow` and `durable-console` need from core beyond its public names.

Both pin core's minor version, so a name here may change with each one. Nobody else may import this
module: a store, the conformance kit and `durable-ai` work with every later core below 1.0.
"""

from typing import TYPE_CHECKING

# The package comes before its modules, or two threads that import them can deadlock.
from durable_core import client as client
from durable_core._operations.held_children import kept_for
from durable_core._operations.holds import noted_lists, open_holds
from durable_core._values.constructors import runs_own_code
from durable_core._values.notes import with_metadata
from durable_core.backend._wrappers import prefers
from durable_core.client._result import end_of_call, unparsed
from durable_core.history._calls import (
    FOR_ENGINE,
    JOINED,
    WAITING_PREFIX,
    calls_in,
    has_waiting_key,
    last_cancelled,
    waiting_calls,
)
from durable_core.history._cancellation import GIVE_UP, HoldUp, open_hold_up
from durable_core.history._later_waits import ended_waits, signal_of
from durable_core.history.signals import _LateSignal as LateSignal  # pyright: ignore[reportPrivateUsage]
from durable_core.history.signals import _untaken_signals as untaken_signals  # pyright: ignore[reportPrivateUsage]

if TYPE_CHECKING:  # a client must not load the worker
    from durable_core.contract import E
    from durable_core.worker import Worker
    from durable_core.worker._left_threads import LeftThreads

__all__ = [
    "FOR_ENGINE",
    "GIVE_UP",
    "JOINED",
    "WAITING_PREFIX",
    "HoldUp",
    "LateSignal",
    "calls_in",
    "end_of_call",
    "ended_waits",
    "has_waiting_key",
    "kept_for",
    "last_cancelled",
    "left_threads_of",
    "noted_lists",
    "open_hold_up",
    "open_holds",
    "prefers",
    "runs_own_code",
    "signal_of",
    "unparsed",
    "untaken_signals",
    "waiting_calls",
    "with_metadata",
]


def left_threads_of(worker: "Worker[E]") -> "LeftThreads":
    """Returns the threads that the steps of a worker's latest run have left behind."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]
