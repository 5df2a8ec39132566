"""The supervisor's handle on one worker process."""

import json
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Collection
from typing import assert_never

from durable_flow.runtime.worker._processes import guard
from durable_flow.runtime.worker._processes.child import Child, name_of
from durable_flow.runtime.worker._processes.command import Command
from durable_flow.runtime.worker._processes.fork import Fork, Template
from durable_flow.runtime.worker._processes.groups import kill_group
from durable_flow.runtime.worker._processes.messages import (
    Beat,
    Begin,
    Deadline,
    Finish,
    Held,
    Idle,
    Inbox,
    Message,
    Overdue,
    Released,
    Report,
    Resumed,
    Retire,
    StandsBy,
    Stopped,
    Uptime,
    WantsReplacement,
    send,
)


class Process:
    """Starts a worker process, and tracks its state until `close`.

    Attributes:
        running_since: When the worker began, by `time.monotonic`, or `None` before then.
        has_imported: The process was started as the standby, and has imported the application.
        error: Why the process cannot run, if reported.
        kill_at: When the supervisor kills the process, unless it has ended.
        was_killed: The supervisor has killed the process.
        replace_because: Why the process has asked for a replacement, if at all.
        is_retired: The process takes no more work.
        has_stopped: The worker has ended.
        is_idle: With `--burst`, the worker has nothing to do.
        is_finishing: With `--burst`, the worker was told to end when it has nothing to do.
        deadline: When the process should end itself because of `--kill-after`.
        overdue: The steps that are the cause of the deadline.
        announced: The overdue steps that the other processes know of.
        resumed: The `Resumed` messages that have yet to be forwarded to the other processes.
        turns: With `--takeover-after`, the turns that the process holds, by workflow and token.
        ending: The turns of dead processes that this one has yet to end, with the same keys.
        beat: With `--health`, the latest report that the event loop is responsive.
        pipes: The supervisor's ends of the pipes, which a later fork must close.
    """

    _popen: subprocess.Popen[bytes] | Fork

    def __init__(
        self,
        command: Command | Template,
        number: int,
        count: int,
        *,
        unique_number: int,
        serial: int,
        is_first: bool,
        other_pipes: Collection[int] = (),
    ) -> None:
        self.number = number
        self.unique_number = unique_number
        self.running_since: float | None = None
        self.has_imported = False
        self.error: str | None = None
        self.kill_at = math.inf
        self.was_killed = False
        self.replace_because: str | None = None
        self.is_retired = False
        self.has_stopped = False
        self.is_idle = False
        self.is_finishing = False
        self.deadline = math.inf
        self.overdue: list[Overdue] = []
        self.announced: set[Overdue] = set()
        self.resumed: list[Resumed] = []
        self.turns: dict[tuple[str, int], Held] = {}
        self.ending: dict[tuple[str, int], Held] = {}
        self.beat: Beat | None = None
        reports, reports_end = os.pipe()
        orders_end, self._orders = os.pipe()
        self.reports = Inbox(reports)
        os.set_blocking(self._orders, False)
        child = Child(number, count, is_first, reports_end, os.getpid(), serial)
        role = child.environment(unique_number, orders_end)
        self.pipes = [reports, self._orders]
        try:
            if isinstance(command, Template):
                self._popen = command.fork(role, [*other_pipes, *self.pipes])
                self.pipes.append(self._popen.lifeline)
            else:
                self._popen = _execute(command, role, [reports_end, orders_end])
        except OSError:
            self._close_pipes()
            raise
        finally:
            os.close(reports_end)
            os.close(orders_end)
        self.pid = self._popen.pid

    def __str__(self) -> str:
        return f"{name_of(self.number)} (pid {self.pid})"

    def poll(self) -> int | None:
        """Reads the reports, and returns the exit status, minus the signal, or `None` if alive."""
        status = self._popen.poll()  # before the read, so that no last report is missed
        for message in self.reports.read():
            self._note(message)
        return status

    def _note(self, message: Message) -> None:
        match message:
            case Report(error=None):
                self.running_since = time.monotonic()
            case Report(error):
                self.error = error
            case WantsReplacement(reason):
                self.replace_because = reason
            case Retire():
                self.is_retired = True
            case StandsBy():
                self.has_imported = True
            case Stopped():
                self.has_stopped = True
            case Idle(is_idle):
                self.is_idle = is_idle
            case Deadline(at):
                self.deadline = at
                self.overdue = []
            case Overdue():
                self.overdue.append(message)
            case Resumed():
                self.resumed.append(message)
            case Held(workflow, token):
                self.turns[workflow, token] = message
            case Released(workflow, token):
                self.turns.pop((workflow, token), None)
                self.ending.pop((workflow, token), None)
            case Beat():
                self.beat = message
            case Begin() | Uptime() | Finish():
                pass  # only the supervisor sends them
            case _:
                assert_never(message)

    def send(self, *messages: Message) -> None:
        """Sends messages to the worker, without waiting."""
        send(self._orders, *messages)

    def end_turn(self, turn: Held) -> None:
        """Asks the worker to end the turn of a dead process."""
        self.ending[turn.workflow, turn.token] = turn
        self.send(turn)

    def begin_as(self, number: int) -> None:
        """Makes the standby a worker process, once the application is imported."""
        self.number = number
        self.send(Begin(number))

    def describe_end(self) -> str:
        """Returns how the process has ended, as the predicate of a sentence."""
        status = self._popen.returncode or 0
        if status >= 0:
            return f"exited with status {status}"
        try:
            return f"was killed by {signal.Signals(-status).name}"
        except ValueError:  # a real-time signal
            return f"was killed by signal {-status}"

    def send_signal(self, number: int) -> None:
        """Signals the worker, and not the subprocesses of the steps."""
        self._popen.send_signal(number)

    def end_within(self, seconds: float) -> None:
        """Sets the time to kill the process, unless an earlier time is set."""
        self.kill_at = min(self.kill_at, time.monotonic() + seconds)

    def kill(self) -> None:
        """Kills the process, with the guard and the subprocesses of the steps."""
        kill_group(self.pid)
        if isinstance(self._popen, Fork):  # a new fork may not have its own group yet
            self._popen.send_signal(signal.SIGKILL)

    def close(self) -> None:
        """Kills the rest of the process's group, and waits for the end."""
        with self._popen:
            self.kill()
        self._close_pipes()

    def _close_pipes(self) -> None:
        os.close(self.reports.pipe)
        os.close(self._orders)


def _execute(command: Command, role: dict[str, str], pipes: list[int]) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [sys.executable, "-I", "-S", *guard.interpreter_arguments()],
        stdin=subprocess.PIPE,  # when this pipe closes, the guard kills the process
        env={**os.environ, **command.environment, **role, guard.COMMAND: json.dumps(command.line)},
        pass_fds=pipes,
        start_new_session=True,  # so that Ctrl+C reaches only the supervisor
    )
