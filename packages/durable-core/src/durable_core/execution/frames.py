"""For tools that read the stack of a workflow: tells them where the engine's frames are."""

from asyncio import AbstractEventLoop
from types import CodeType, FrameType

from durable_core import _seam
from durable_core._engine.lane import lane, timers
from durable_core._engine.lane.host import LoopHost

__all__ = ["TASK_CREATOR", "calls_workflow", "runs_workflows", "task_creator"]

TASK_CREATOR: CodeType = LoopHost._create_task.__code__  # pyright: ignore[reportPrivateUsage]
"""The code that runs when a workflow creates a task, and during which the context is copied.

It is Python on every event loop, so `sys.setprofile` sees it. It may run for other tasks too.
"""

_CALLERS = (lane.__name__, timers.__name__)


def task_creator() -> CodeType:
    """Returns `TASK_CREATOR`, for the engine that runs now."""
    return TASK_CREATOR if _seam.new_engine is None else _seam.new_engine.task_creator


def calls_workflow(frame: FrameType) -> bool:
    """Returns whether a frame runs a workflow's code, so that none further out belongs to it."""
    if _seam.new_engine is not None:
        return frame.f_code is _seam.new_engine.callback_runner
    return frame.f_globals.get("__name__") in _CALLERS


def runs_workflows(loop: AbstractEventLoop) -> bool:
    """Returns whether an event loop is that of a workflow's tasks."""
    if _seam.new_engine is not None:
        return type(loop) is _seam.new_engine.loop_class
    return LoopHost.wraps(loop)
