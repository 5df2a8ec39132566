"""Makes a Python process write its stacks on SIGURG, for `time_limit.py`.

They go to a file, because a parent may have captured the process's own output.
"""

import faulthandler
import gc
import os
import signal
import sys

_FILE = os.open(os.environ["DURABLE_TEST_STACKS"], os.O_WRONLY | os.O_APPEND)


def _write_tasks(*_: object) -> None:
    """The thread of an idle event loop does not show what its tasks wait for."""
    lines = [f"Tasks of {os.environ.get('PYTEST_CURRENT_TEST', 'this process')}:"]
    task_type = getattr(sys.modules.get("asyncio"), "Task", None)
    for task in gc.get_objects():
        if task_type in type(task).__mro__ and not task.done():
            lines.append(f"{task.get_name()}, cancelled {task.cancelling()} times:")
            awaited = task.get_coro()
            while frame := getattr(awaited, "cr_frame", None):
                code = frame.f_code
                lines.append(f"  {code.co_filename}:{frame.f_lineno} in {code.co_name}")
                awaited = awaited.cr_await
    os.write(_FILE, "\n".join([*lines, ""]).encode())


signal.signal(signal.SIGURG, _write_tasks)
faulthandler.register(signal.SIGURG, _FILE, chain=True)  # also while a thread holds the GIL
