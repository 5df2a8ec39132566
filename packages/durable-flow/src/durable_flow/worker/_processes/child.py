"""The worker process's end: what it reports to its supervisor, and how it takes signals."""

import asyncio
import json
import os
import signal
import traceback
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from types import FrameType
from typing import Never, Self

from durable_core import Worker
from durable_core.errors import DurableError, Misconfigured, SchemaMismatch
from durable_flow.worker._targets import WorkflowFunction

_NUMBER = "DURABLE_PROCESS"
_CHILD = "_DURABLE_CHILD"


def next_stage_signal() -> signal.Signals:
    """Returns the signal that moves a worker process to the next stage of its shutdown.

    SIGTERM and SIGINT cannot do that: systemd sends one to every process of a service, and the
    supervisor's would count as the second. Nothing else sends this one.
    """
    return signal.SIGVTALRM


def is_child() -> bool:
    """Returns whether a supervisor has started this process, and `Child.take` is yet to come."""
    return _CHILD in os.environ


@dataclass(frozen=True, slots=True)
class Report:
    """One line to the supervisor: the worker is running or, with an error, it cannot run."""

    error: str | None = None


@dataclass(slots=True)
class Child:
    """This process, as one of a supervisor's.

    Attributes:
        number: From 1. A replacement has the number of the process that it replaces.
        count: How many processes the supervisor runs.
        is_first: No process of the supervisor has run yet, so this one does what is done once.
        reports: The pipe to the supervisor.
    """

    number: int
    count: int
    is_first: bool
    reports: int
    is_running: bool = False

    def environment(self) -> dict[str, str]:
        """Returns the variables that make a process this child."""
        return {_NUMBER: str(self.number), _CHILD: json.dumps(asdict(self))}

    @classmethod
    def take(cls) -> Self:
        """Returns this process's role, which its own subprocesses do not inherit."""
        child = cls(**json.loads(os.environ.pop(_CHILD)))
        os.set_inheritable(child.reports, False)
        return child

    async def run(self, worker: Worker[Never], workflows: Mapping[str, WorkflowFunction]) -> None:
        """Runs the worker until a signal, and tells the supervisor when it has begun."""
        _merge_stop_signals()
        # By then the worker has checked the workflows, and handles signals.
        report = asyncio.get_running_loop().call_soon(self._report_running)
        try:
            await worker.run(workflows, signals=[next_stage_signal()])
        finally:
            report.cancel()

    def _report_running(self) -> None:
        self.is_running = True
        self._send(Report())

    @contextmanager
    def reporting_errors(self) -> Generator[None]:
        """Leaves an error that every process would have to the supervisor, which shows it once."""
        try:
            yield
        except Exception as error:
            if self.is_running and not isinstance(error, Misconfigured | SchemaMismatch):
                raise
            if isinstance(error, DurableError):
                self._send(Report(str(error)))
            else:
                trace = traceback.format_exc().rstrip()
                self._send(Report(f"worker-{self.number} cannot start:\n{trace}"))
            raise SystemExit(1) from None

    def _send(self, report: Report) -> None:
        # Without a reader the supervisor is gone, and the guard is about to kill this process.
        with suppress(BrokenPipeError), open(self.reports, "w", closefd=False) as pipe:
            pipe.write(json.dumps(asdict(report)) + "\n")


def _merge_stop_signals() -> None:
    """Makes any number of SIGTERM and SIGINT count as one `next_stage_signal`."""
    has_come = False

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal has_come
        if has_come:
            return
        has_come = True
        # Called, not raised: it would merge with one from the supervisor that is pending.
        next_stage = signal.getsignal(next_stage_signal())
        if callable(next_stage):
            next_stage(number, frame)
        else:  # the worker is not running, so there is nothing to drain
            signal.raise_signal(next_stage_signal())

    signal.signal(signal.SIGTERM, handle)
    signal.signal(signal.SIGINT, handle)
