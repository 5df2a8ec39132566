"""The supervisor's handle on one worker process."""

import json
import math
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

from durable_flow.worker._processes import guard
from durable_flow.worker._processes.child import Child, Report
from durable_flow.worker._processes.command import Command


class Process:
    """Starts a worker process, and follows it until it is closed.

    Attributes:
        running_since: When its worker began, by `time.monotonic`, or `None` before that.
        error: Why it cannot run, if it has reported that.
        kill_at: When it has had enough time to end.
        was_killed: It had not ended by then.
    """

    def __init__(self, command: Command, number: int, count: int, *, is_first: bool) -> None:
        self.number = number
        self.running_since: float | None = None
        self.error: str | None = None
        self.kill_at = math.inf
        self.was_killed = False
        self.has_open_reports = True
        self._unread = b""
        self.reports, write_end = os.pipe()
        os.set_blocking(self.reports, False)
        environment = {
            **os.environ,
            **command.environment,
            **Child(number, count, is_first, write_end).environment(),
            guard.COMMAND: json.dumps(command.line),
        }
        try:
            self._popen = subprocess.Popen(
                [sys.executable, "-I", "-S", guard.__file__],
                stdin=subprocess.PIPE,  # the guard waits for its end
                env=environment,
                pass_fds=[write_end],
                start_new_session=True,  # so that Ctrl+C reaches only the supervisor
            )
        except OSError:
            os.close(self.reports)
            raise
        finally:
            os.close(write_end)
        self.pid = self._popen.pid

    def __str__(self) -> str:
        return f"worker-{self.number} (pid {self.pid})"

    def poll(self) -> int | None:
        """Reads its reports, and returns its exit status, or minus a signal, once it has ended."""
        status = self._popen.poll()  # first, so that its last report is in the pipe
        with suppress(BlockingIOError):
            while chunk := os.read(self.reports, 65536):
                self._unread += chunk
            self.has_open_reports = False
        *lines, self._unread = self._unread.split(b"\n")
        for line in lines:
            report = Report(**json.loads(line))
            if report.error is None:
                self.running_since = time.monotonic()
            else:
                self.error = report.error
        return status

    def describe_end(self) -> str:
        """Returns how it has ended, as the predicate of a sentence."""
        status = self._popen.returncode
        if status >= 0:
            return f"exited with status {status}"
        try:
            return f"was killed by {signal.Signals(-status).name}"
        except ValueError:  # a real-time signal
            return f"was killed by signal {-status}"

    def send_signal(self, number: int) -> None:
        """Signals the worker, and not the subprocesses of its steps."""
        self._popen.send_signal(number)

    def end_within(self, seconds: float) -> None:
        """Sets the time at which it is to be killed, unless an earlier one is set."""
        self.kill_at = min(self.kill_at, time.monotonic() + seconds)

    def kill(self) -> None:
        """Kills it, with its guard and the subprocesses of its steps."""
        # macOS refuses a group that has only zombies.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

    def close(self) -> None:
        """Kills what is left of it, and waits for that."""
        with self._popen:
            self.kill()
        os.close(self.reports)
