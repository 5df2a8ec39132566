"""What other threads are doing, as their frames show. A supervisor asks before it forks."""

import sys
import threading
import traceback
from types import FrameType


def frames_of_thread(thread: threading.Thread) -> list[FrameType]:
    """Returns the stack of another thread, the innermost first; none unless the thread runs."""
    innermost = sys._current_frames().get(thread.ident or 0)  # pyright: ignore[reportPrivateUsage]
    return [frame for frame, _ in traceback.walk_stack(innermost)] if innermost else []


def values_on_stack(thread: threading.Thread) -> list[object]:
    """Returns the values of the local variables in all frames of another thread."""
    values: list[object] = []
    for frame in frames_of_thread(thread):
        values += frame.f_locals.values()
    return values


def futures_in_executors() -> set[int]:
    """Returns the ids of the futures whose function or callbacks a thread is running.

    None is found if `ThreadPoolExecutor` renames its work items.
    """
    items = [
        frame.f_locals.get("self")
        for thread in threading.enumerate()
        if thread is not threading.current_thread()
        for frame in frames_of_thread(thread)
        if frame.f_code.co_qualname == "_WorkItem.run"
    ]
    return {id(getattr(item, "future", None)) for item in items}
