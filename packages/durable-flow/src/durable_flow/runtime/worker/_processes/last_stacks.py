"""Gets the stacks out of a process that `--kill-after` ends before the process records a failure.

    @job(timeout=MINUTE)
    async def scan():
        requests.get(url)  # blocks the event loop, so the timeout never fires

Only `faulthandler` can read the stacks while a step holds the GIL, and it can only write to a file.
The file's first line names the overdue steps. The process that resumes one of them reads the file.
"""

import atexit
import faulthandler
import json
import math
import os
import re
import tempfile
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path

from durable_flow.runtime._introspection.stacks import calls_steps
from durable_flow.runtime.worker._processes.messages import Overdue

type Stack = list[tuple[str, int, str, str]]  # file, line, function and module

_STANDARD_ERROR = 2
_PREFIX = "durable-stacks-"
_AFTER_DEADLINE = 0.3  # seconds in which a process that is not blocked notices its deadline
# Seconds for which an unread file is kept. It stays unread if a worker on another machine has
# resumed the workflow.
_KEPT = 24 * 3600
_FRAME = re.compile(r'^  File "(.*)", line (\d+) in (.*)$', re.MULTILINE)
_OF_LIBRARY = re.compile(r"/durable_(core|flow)/")


class LastStacks:
    """Writes this process's stacks to a temporary file, if it can create one."""

    def __init__(self, held_workflows: Callable[[], Collection[str]]) -> None:
        self._held_workflows = held_workflows
        self._overdue: Sequence[Overdue] = ()
        self._file: int | None = None
        self._process = os.getpid()

    def write_at(self, deadline: float, overdue: Sequence[Overdue]) -> None:
        """Schedules a dump of the stacks just after `deadline`, and cancels any earlier schedule.

        `deadline` is by `time.monotonic`. The stacks go to the standard error if no step is to
        blame, since no process would read the file.
        """
        faulthandler.cancel_dump_traceback_later()
        self._overdue = overdue
        if deadline == math.inf:
            return
        file = _STANDARD_ERROR
        if overdue:
            with suppress(OSError):
                file = self._begin_file()
        delay = max(deadline - time.monotonic(), 0) + _AFTER_DEADLINE
        # No thread can be started, or the delay is too long to represent.
        with suppress(RuntimeError, OverflowError):
            faulthandler.dump_traceback_later(delay, file=file)

    def _begin_file(self) -> int:
        if self._file is None:
            _remove_left_files()
            self._file, path = tempfile.mkstemp(prefix=f"{_PREFIX}{self._process}-")
            atexit.register(self._remove_unless_needed, Path(path))
        os.ftruncate(self._file, 0)
        os.lseek(self._file, 0, os.SEEK_SET)
        os.write(self._file, f"{json.dumps(list(map(_name_of, self._overdue)))}\n".encode())
        return self._file

    def write_now(self) -> None:
        """Writes the stacks now, in case the process exits before the failure is recorded."""
        faulthandler.cancel_dump_traceback_later()
        if self._file is not None and self._overdue:
            faulthandler.dump_traceback(self._file)

    def _remove_unless_needed(self, path: Path) -> None:
        is_needed = any(step.workflow in self._held_workflows() for step in self._overdue)
        if os.getpid() == self._process and not is_needed:  # a step may have forked
            path.unlink(missing_ok=True)


def take_stacks(step: Overdue) -> list[Stack]:
    """Returns the stacks of the step functions that ran in the killed process of a step."""
    for path in _own_files():
        # The file's process has just removed it, or has not written the header.
        with suppress(OSError, ValueError):
            header, _, dump = path.read_text(errors="replace").partition("\n")
            if _name_of(step) in (names := json.loads(header)):
                if len(names) == 1:
                    path.unlink()
                return list(filter(None, map(_stack_of_step, dump.split("\n\n"))))
    return []


def _name_of(step: Overdue) -> list[object]:
    return [step.workflow, step.key, step.token, step.at]


def _stack_of_step(thread: str) -> Stack:
    """Returns the application's lines in the dump of one thread, if that runs a step function."""
    stack: Stack = []
    for escaped, line, function in _FRAME.findall(thread):  # the innermost first
        file = _unescape(escaped)
        if calls_steps(file):
            return stack[::-1]
        if not _OF_LIBRARY.search(file):
            stack.append((file, int(line), _unescape(function), Path(file).stem))
    return []


def _unescape(text: str) -> str:
    """Decodes the escapes with which `faulthandler` writes non-ASCII characters."""
    return re.sub(r"\\(x[0-9a-f]{2}|u[0-9a-f]{4})", lambda found: chr(int(found[1][1:], 16)), text)


def _own_files() -> list[Path]:
    found: list[Path] = []
    with suppress(OSError):  # there is no folder for temporary files
        for path in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*"):
            with suppress(OSError):  # the file's process has just removed it
                if path.lstat().st_uid == os.geteuid():
                    found.append(path)
    return found


def _remove_left_files() -> None:
    """Removes each file of a dead process that has no stacks, or was unread for a day."""
    for path in _own_files():
        with suppress(OSError, ValueError):
            try:
                os.kill(int(path.name.removeprefix(_PREFIX).partition("-")[0]), 0)
            except ProcessLookupError:
                is_old = path.stat().st_mtime < time.time() - _KEPT  # noqa: TID251
                if is_old or path.read_bytes().count(b"\n") <= 1:
                    path.unlink()
