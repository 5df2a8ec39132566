"""Gives a pass its own queue of callbacks, timers and tasks on the shared loop: its *lane*.

A workflow function sees the application's event loop, so locks, pools and clients work inside and
outside the function. But work scheduled in the context of a pass goes to the pass's lane: see
`host`. So the engine knows when the pass is quiet, which tasks and timers the pass has, and what
has woken the pass.
"""

from durable_core._engine.lane.host import around_executor
from durable_core._engine.lane.lane import Lane, context_for_step
from durable_core._engine.lane.timers import Timer
from durable_core._engine.lane.wait_tasks import Looks, WaitTask

__all__ = ["Lane", "Looks", "Timer", "WaitTask", "around_executor", "context_for_step"]
