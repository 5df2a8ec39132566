"""For tools that read the stack of a workflow: tells them where the engine's frames are."""

from asyncio import AbstractEventLoop
from types import CodeType, FrameType

from durable_flow.runtime._engine.lane import lane, timers
from durable_flow.runtime._engine.lane.host import LoopHost

__all__ = ["TASK_CREATOR", "calls_workflow", "runs_workflows"]

TASK_CREATOR: CodeType = LoopHost._create_task.__code__  # pyright: ignore[reportPrivateUsage]
"""The code that runs when a workflow creates a task, and during which the context is copied.

It is Python on every event loop, so `sys.setprofile` sees it. It may run for other tasks too.
"""

_CALLERS = (lane.__name__, timers.__name__)


def calls_workflow(frame: FrameType) -> bool:
    """Returns whether a frame calls a workflow's code, so that outer frames are not part of it."""
    return frame.f_globals.get("__name__") in _CALLERS


def runs_workflows(loop: AbstractEventLoop) -> bool:
    """Returns whether an event loop is that of a workflow's tasks."""
    return LoopHost.wraps(loop)
