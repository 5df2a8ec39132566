"""The worker process's side of supervision: reports to the supervisor, and handles signals."""

import asyncio
import json
import multiprocessing
import os
import signal
import time
import traceback
from collections.abc import Generator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import asdict, dataclass, field
from types import FrameType
from typing import Never, Self

from durable_core.errors import DurableError, Misconfigured, SchemaMismatch
from durable_flow.runtime.events import Event, PassEnded
from durable_flow.runtime.execution import step_context
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._health.pulse import Phase
from durable_flow.runtime.worker._processes.limits import Limits
from durable_flow.runtime.worker._processes.messages import (
    Beat,
    Channel,
    Report,
    StandsBy,
    send,
    wait_for_begin,
)
from durable_flow.runtime.worker._processes.time_limit import fail_killed_step
from durable_flow.runtime.worker._processes.watch import Watch
from durable_flow.runtime.worker._settings import WorkflowFunction
from durable_flow.runtime.worker._shutdown.os_signals import reset_in_forks
from durable_flow.runtime.worker._shutdown.stop_signals import stop_signals

STANDBY = 0  # the process number of the standby, which waits to replace a worker process

_NUMBER = "DURABLE_PROCESS"
_CHILD = "_DURABLE_CHILD"
_ORDERS = "_DURABLE_ORDERS"
# A variable of its own, because a process of another release refuses unknown fields in `_CHILD`.
_ORIGIN = "_DURABLE_ORIGIN"


def next_stage_signal() -> signal.Signals:
    """Returns the signal that moves a worker process to the next stage of the shutdown.

    SIGTERM and SIGINT cannot do so: systemd sends such a signal to every process of a service, and
    the supervisor's would count as the second. Nothing else sends this signal.
    """
    return signal.SIGVTALRM


def name_of(number: int) -> str:
    """Returns a process's name in the log."""
    return "standby" if number == STANDBY else f"worker-{number}"


def is_child() -> bool:
    """Returns whether a supervisor has started this process, and `Child.take` is yet to come."""
    return _CHILD in os.environ


@dataclass(slots=True)
class Child:
    """This process's role as one of a supervisor's worker processes.

    Attributes:
        number: From 1, or `STANDBY`. A replacement has the number of the replaced process.
        count: How many processes the supervisor runs.
        is_first: No process of the supervisor has run yet, so this process does the one-time work.
        reports: The pipe to the supervisor.
        supervisor: The supervisor's process id, or 0 if the supervisor does not say.
        serial: How many processes the supervisor has started before this one.
        limits: The limits from the process's own arguments.
        is_fork: Whether those arguments have `--preload`.
    """

    number: int
    count: int
    is_first: bool
    reports: int
    supervisor: int = 0
    serial: int = 0
    is_running: bool = False
    limits: Limits = field(default_factory=Limits)
    is_fork: bool = False

    def environment(self, unique_number: int, orders: int) -> dict[str, str]:
        """Returns the variables that make a process this child.

        Args:
            unique_number: No other living process has this number, not even the replaced process.
            orders: The pipe from the supervisor.
        """
        role = asdict(self)
        del role["limits"], role["is_fork"]
        origin = {name: role.pop(name) for name in ("supervisor", "serial")}
        return {
            _NUMBER: str(unique_number),
            _CHILD: json.dumps(role),
            _ORDERS: str(orders),
            _ORIGIN: json.dumps(origin),
        }

    @classmethod
    def take(cls, limits: Limits, *, is_fork: bool = False) -> Self:
        """Reads this process's role, and removes it from the environment of its subprocesses."""
        role = json.loads(os.environ.pop(_CHILD)) | json.loads(os.environ.pop(_ORIGIN, "{}"))
        child = cls(**role, limits=limits, is_fork=is_fork)
        os.set_inheritable(child.reports, False)
        os.set_inheritable(int(os.environ[_ORDERS]), False)
        multiprocessing.current_process().name = name_of(child.number)  # for the log
        return child

    def wait_if_standby(self) -> None:
        """Blocks a standby process until the supervisor tells it to replace a worker process."""
        if self.number != STANDBY:
            return
        send(self.reports, StandsBy())
        begin = wait_for_begin(int(os.environ[_ORDERS]))
        if begin is None:
            raise SystemExit(0)
        self.number = begin.number
        multiprocessing.current_process().name = name_of(self.number)

    def send_beat(self, phase: Phase) -> None:
        """Tells the supervisor that the event loop is responsive."""
        send(self.reports, Beat(phase, time.monotonic()))

    async def run(
        self, worker: Worker[Never], workflows: Mapping[str, WorkflowFunction[Never]]
    ) -> None:
        """Runs the worker until it is stopped or replaced, and reports the worker's start."""
        _merge_stop_signals(self)
        orders = int(os.environ.pop(_ORDERS))
        limits = self.limits
        observer = worker.observer
        watch: Watch | None = None

        def begin() -> None:
            nonlocal watch
            self.is_running = True
            send(self.reports, Report())
            watch = Watch(worker, Channel(self.reports, orders), limits)

        def observe(event: Event) -> None:
            if watch is not None:
                watch.observe(event)
                if self.is_fork and isinstance(event, PassEnded):
                    watch.check_when_slot_is_free()
            if observer is not None:
                observer(event)

        if limits.flags:
            worker.observer = observe
        # When `begin` runs, the worker has checked the workflows and handles signals, but has taken
        # no work yet.
        beginning = asyncio.get_running_loop().call_soon(begin)
        try:
            with nullcontext() if limits.kill_after is None else step_context(fail_killed_step):
                await worker.run(workflows, signals=[next_stage_signal()])
            if watch is not None:
                await watch.wait_if_stalled()
        finally:
            beginning.cancel()
            if watch is not None:
                watch.close()

    @contextmanager
    def reporting_errors(self) -> Generator[None]:
        """Sends a startup or configuration error to the supervisor, and exits.

        Every process would have the same error, and the supervisor shows it only once.
        """
        try:
            yield
        except Exception as error:
            if self.is_running and not isinstance(error, Misconfigured | SchemaMismatch):
                raise
            if isinstance(error, DurableError):
                send(self.reports, Report(str(error)))
            else:
                trace = traceback.format_exc().rstrip()
                send(self.reports, Report(f"{name_of(self.number)} cannot start:\n{trace}"))
            raise SystemExit(1) from None


def _merge_stop_signals(child: Child) -> None:
    """Makes any number of signals to stop count as one `next_stage_signal`."""
    has_come = False

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal has_come
        if has_come:
            return
        has_come = True
        # Call the handler directly: a raised signal would merge with a pending one from the
        # supervisor.
        next_stage = signal.getsignal(next_stage_signal())
        if callable(next_stage):
            next_stage(number, frame)
        elif child.is_fork and child.is_running:
            return  # the process is ending: let its exit handlers send the last job's events
        else:  # the worker is not running, so there is nothing to drain
            signal.raise_signal(next_stage_signal())

    numbers = stop_signals()
    # Reset the handlers in every fork, including one by a pool's own thread, outside any step.
    reset_in_forks(numbers)
    for number in numbers:
        signal.signal(number, handle)
