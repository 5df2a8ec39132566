"""Tells the end of a broken event loop from a shutdown. Both cancel the tasks of a worker.

`asyncio.run` cancels the remaining tasks while it handles the exception that has ended the loop, so
each of them sees that exception in `sys.exception()`.
"""

import sys
import traceback
from inspect import CO_COROUTINE


def has_loop_crashed() -> bool:
    """Returns whether the event loop has ended by itself, and now only cancels its tasks.

    A step may be the cause, as with `loop.stop()`, or `sys.exit()` in a task. Ctrl+C and an error
    of the program's main coroutine are no crashes. Call this outside of any `except` block.
    """
    error = sys.exception()
    if not isinstance(error, Exception):
        return isinstance(error, SystemExit)
    codes = [frame.f_code for frame, _ in traceback.walk_tb(error.__traceback__)]
    # With uvloop, the name is qualified.
    has_left_loop = any(code.co_name.endswith("run_until_complete") for code in codes)
    has_left_coroutine = any(code.co_flags & CO_COROUTINE for code in codes)
    return has_left_loop and not has_left_coroutine
