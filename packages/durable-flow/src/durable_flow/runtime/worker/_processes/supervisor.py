"""Keeps a number of worker processes running, until a signal or a fatal error ends them all."""

import itertools
import logging
import math
import os
import selectors
import signal
import threading
import time
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from types import FrameType

from durable_core import Retry
from durable_core.errors import DurableError, Misconfigured
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime._operations.full_servers import is_server_full
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._health import pulse
from durable_flow.runtime.worker._health.state import Health
from durable_flow.runtime.worker._processes.child import STANDBY, name_of, next_stage_signal
from durable_flow.runtime.worker._processes.command import Command
from durable_flow.runtime.worker._processes.fork import Template
from durable_flow.runtime.worker._processes.lost_turns import LostTurns
from durable_flow.runtime.worker._processes.messages import Beat, Finish, Overdue, Retire, Uptime
from durable_flow.runtime.worker._processes.orphans import Orphans
from durable_flow.runtime.worker._processes.process import Process
from durable_flow.runtime.worker._shutdown.late_signals import LateSignals
from durable_flow.runtime.worker.supervision import StopRequests

_BACKOFF = Retry(first=timedelta(seconds=1), most=timedelta(seconds=30))
_STABLE = 60.0  # a process that has run for so many seconds resets the restart backoff
_MAX_FAILED_STARTS = 3  # consecutive failed starts that end the command, if no process is running
# Seconds that a process gets to exit after the grace period. A worker takes up to 5 to requeue its
# workflows.
_TIME_TO_EXIT = 10.0
_MAX_RETIRED = 4  # replaced processes that may still be running, for each slot
_MAX_KILLED = 50  # killed steps that a new process is told of; so many fit into a pipe
_LAST_STAGE = 3  # at the third signal to stop, a worker cancels everything
_ABANDONED = 3.0  # seconds after which the workflows that a process has abandoned are due
_MAX_WAIT = 3600.0  # seconds; a selector cannot wait for a year


def supervise(
    command: Command | Template,
    count: int,
    grace: float,
    *,
    flag: str,
    has_standby: bool,
    is_burst: bool,
    takeover_after: float | None,
    health: Health | None,
) -> None:
    """Runs `count` worker processes until a signal, and returns when none is left.

    `flag` is the option that has asked for this. With `has_standby`, one more process imports the
    application ahead of time, so that the queue does not wait for a replacement to import. With
    `is_burst`, the processes end together when none has anything to do. `health` is kept up to
    date for all processes.

    Raises:
        Misconfigured: The processes cannot run.
        DurableError: A process did not shut down gracefully, or has died in a burst.
        KeyboardInterrupt: Ctrl+C came before any worker began.
    """
    if os.name != "posix":
        raise Misconfigured(f"{flag} needs Linux or macOS: run the command without it")
    if threading.current_thread() is not threading.main_thread():
        raise Misconfigured(f"{flag} needs signals, so it works only in the main thread")
    log.info("pid %d supervises the worker processes, %d in all", os.getpid(), count)
    with LateSignals() as late_signals:
        with _signals_in_pipe() as signals, Orphans() as orphans:
            lost = LostTurns(takeover_after or 0)  # without the flag, no process reports a turn
            supervisor = _Supervisor(
                command, count, grace, lost, health, has_standby=has_standby, is_burst=is_burst
            )
            supervisor.run(signals, orphans)
        late_signals.expect()
        log.info("all worker processes have stopped")


@dataclass(slots=True)
class _Slot:
    """A numbered position of the supervisor, which a process and then its replacements fill."""

    number: int
    process: Process | None = None
    start_at: float = 0.0
    has_run: bool = False
    has_recycled: bool = False  # whether a process has been replaced as planned, after its work
    deaths: int = 0  # consecutive processes that died before running for `_STABLE` seconds
    failed_starts: int = 0  # consecutive processes that ended before their worker began
    uptime: float = 0.0  # seconds that the replaced processes have worked since the last crash
    retired: list[Process] = field(default_factory=list[Process])  # replaced, and still running
    is_crowded: bool = False  # whether `retired` is too long for `process` to be replaced
    is_done: bool = False  # the burst needs no further process here

    @property
    def processes(self) -> list[Process]:
        return [*self.retired, self.process] if self.process else [*self.retired]

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.running_since is not None

    @property
    def beat(self) -> Beat | None:
        return self.process.beat if self.process else None

    @property
    def is_serving(self) -> bool:
        """Whether the slot counts as ready for `--health`.

        It stays ready during a planned replacement, or `--max-runs` would hold up every rollout.
        """
        if self.beat is not None and self.beat.phase != "starting":
            return self.beat.phase == "serving"
        return self.has_recycled and self.deaths == 0 and not self.is_done


class _Supervisor:
    def __init__(
        self,
        command: Command | Template,
        count: int,
        grace: float,
        lost: LostTurns,
        health: Health | None,
        *,
        has_standby: bool,
        is_burst: bool,
    ) -> None:
        self._command = command
        self._grace = grace
        self._lost = lost
        self._health = health
        self._slots = [_Slot(number) for number in range(1, count + 1)]
        self._standby = _Slot(STANDBY)
        self._serials = itertools.count()
        self._has_standby = has_standby
        self._is_burst = is_burst
        self._death: DurableError | None = None  # set if a process has died during a burst
        self._burst_lasts_until = -math.inf
        self._is_stopping = False
        self._stop_signals = 0
        self._stop_requests = StopRequests()
        self._killed: list[Overdue] = []  # killed steps whose workflows have not been resumed
        self._error: BaseException | None = None

    @property
    def _all_slots(self) -> list[_Slot]:
        return [*self._slots, self._standby]

    @property
    def _processes(self) -> list[Process]:
        return [process for slot in self._all_slots for process in slot.processes]

    @property
    def _has_run(self) -> bool:
        return self._slots[0].has_run

    @property
    def _vacant(self) -> list[_Slot]:
        """The slots to fill. The first process starts alone, to migrate and to report errors."""
        if self._is_stopping:
            return []
        slots = self._slots if self._has_run else self._slots[:1]
        if self._has_standby and all(slot.is_running for slot in self._slots):
            # The standby starts last, so that it takes no CPU from processes that are starting.
            slots = [self._standby]
        return [slot for slot in slots if slot.process is None and not slot.is_done]

    def run(self, signals: int, orphans: Orphans) -> None:
        try:
            while self._processes or not self._is_stopping:
                self._wait(signals)
                for number in _read_signals(signals):
                    self._handle_signal(number)
                for slot in self._all_slots:
                    for process in slot.processes:
                        self._check(slot, process)
                orphans.reap(spared={process.pid for process in self._processes})
                self._lost.hand_over(self._processes, orphans)
                for slot in self._vacant:
                    if slot.start_at <= time.monotonic() and not self._is_stopping:
                        self._start(slot)
                if self._is_burst:
                    self._finish_if_idle()
                self._report_health()
        finally:
            for process in self._processes:
                process.close()
        if error := self._error or self._death:
            raise error

    def _wait(self, signals: int) -> None:
        """Waits for a signal, a report, or the time for a start, a kill or a takeover."""
        moments = [self._lost.due_at, *(slot.start_at for slot in self._vacant)]
        moments += [_kill_at(process) for process in self._processes if not process.was_killed]
        if time.monotonic() < self._burst_lasts_until:
            moments.append(self._burst_lasts_until)
        if self._health:
            moments.append(time.monotonic() + pulse.INTERVAL)
        seconds = min(moments, default=math.inf) - time.monotonic()
        with selectors.DefaultSelector() as selector:
            selector.register(signals, selectors.EVENT_READ)
            for process in self._processes:
                if process.reports.is_open:
                    selector.register(process.reports.pipe, selectors.EVENT_READ)
            selector.select(min(seconds, _MAX_WAIT))

    def _report_health(self) -> None:
        """Updates `--health` from the current processes.

        Retired ones are left out: one that is blocked has a replacement already.
        """
        if self._health is None:
            return
        beats = [slot.beat.at for slot in self._slots if slot.beat]
        is_serving = not self._is_stopping and all(slot.is_serving for slot in self._slots)
        self._health.report(min(beats, default=time.monotonic()), is_serving=is_serving)

    # Starting and restarting

    def _start(self, slot: _Slot) -> None:
        try:
            slot.process = self._take_standby(slot.number) or self._spawn(slot.number)
            slot.process.send(Uptime(slot.uptime), *self._killed)
        except OSError as error:  # a limit on processes, files or memory
            reason = f"{name_of(slot.number)} cannot be started: {error}"
            self._handle_failed_start(slot, reason, is_mistake=True)

    def _take_standby(self, number: int) -> Process | None:
        process = self._standby.process
        if process is None or process.error is not None:
            return None
        self._standby = _Slot(STANDBY)
        process.begin_as(number)
        return process

    def _spawn(self, number: int) -> Process:
        # No two living processes share a number, since the application may derive a port from it.
        taken = {process.unique_number for process in self._processes}
        candidates = itertools.chain([number or 1], itertools.count(1))
        unique = next(one for one in candidates if one not in taken)
        count = len(self._slots)
        return Process(
            self._command,
            number,
            count,
            unique_number=unique,
            serial=next(self._serials),
            is_first=not self._has_run,
            other_pipes=[pipe for process in self._processes for pipe in process.pipes],
        )

    def _check(self, slot: _Slot, process: Process) -> None:
        was_running = process.running_since is not None
        had_imported = process.has_imported
        status = process.poll()
        if slot is self._standby and process.has_imported and not had_imported:
            log.info("%s waits to replace a process", process)
        if process.running_since is not None and not was_running:
            log.info("%s is ready", process)
            slot.has_run = True
            slot.failed_starts = 0
            # Repeat the signal: a handler of the application may have swallowed the first one.
            if self._is_stopping:
                process.send_signal(signal.SIGTERM)
        is_leaving = process.is_retired or process.is_finishing
        if process.error is not None or (is_leaving and process.has_stopped):
            process.end_within(_TIME_TO_EXIT)  # a thread of the application may keep it alive
        self._forward_resumed(process)
        if process is slot.process and not self._is_stopping:
            self._replace_if_due(slot, process)
        if process.is_retired or status is not None:
            self._announce_overdue(process)
        if status is not None:
            process.close()
            self._lost.add([*process.turns.values(), *process.ending.values()])
            self._handle_end(slot, process, status)
        elif _kill_at(process) <= time.monotonic() and not process.was_killed:
            self._kill(process)

    def _handle_end(self, slot: _Slot, process: Process, status: int) -> None:
        if process is slot.process:
            slot.process = None
        else:
            slot.retired.remove(process)
        if status:
            slot.uptime = 0.0
        end = f"{process} {process.describe_end()}"
        has_lingered = process.has_stopped and process.was_killed
        has_died = status != 0 and process.running_since is not None and not has_lingered
        if self._is_burst and has_died and not self._is_stopping:
            self._death = DurableError(f"{end} during the burst")
        if self._is_burst and process.is_retired and not process.has_stopped:
            self._burst_lasts_until = time.monotonic() + _ABANDONED
        if self._is_stopping:
            self._note_end_in_shutdown(process, status)
        elif process.is_retired:
            log.log(logging.ERROR if status else logging.INFO, "the old %s", end)
        elif process.running_since is None:
            reason = process.error or f"{end} before its worker began"
            is_mistake = process.error is not None or status >= 0
            self._handle_failed_start(slot, reason, is_mistake=is_mistake)
        elif process.error is not None:
            self._fail(Misconfigured(process.error))
        elif process.is_finishing and not has_died:
            slot.is_done = True
        else:
            if time.monotonic() - process.running_since >= _STABLE:
                slot.deaths = 0
            self._restart_later(slot, end)

    def _handle_failed_start(self, slot: _Slot, reason: str, *, is_mistake: bool) -> None:
        """Ends the command, unless the cause may pass, as an outage of the store does."""
        # A full database server is temporary: this command's own jobs may be using its connections.
        if self._has_run and is_server_full(reason):
            self._restart_later(slot, reason)
            return
        slot.failed_starts += 1
        is_any_running = any(process.running_since is not None for process in self._processes)
        is_hopeless = slot.failed_starts >= _MAX_FAILED_STARTS and not is_any_running
        is_fatal = is_hopeless or (is_mistake and not slot.has_run)
        if is_fatal and slot is not self._standby:
            self._fail(Misconfigured(reason))
        else:
            self._restart_later(slot, reason)

    def _restart_later(self, slot: _Slot, reason: str) -> None:
        slot.deaths += 1
        seconds = _BACKOFF.delay(slot.deaths).total_seconds()
        slot.start_at = time.monotonic() + seconds
        log.error("restarting %s in %.1f s: %s", name_of(slot.number), seconds, reason)

    # Replacing and killing

    def _replace_if_due(self, slot: _Slot, process: Process) -> None:
        """Vacates the slot of a process that has retired, or wants to."""
        reason = "it has exceeded --kill-after" if process.is_retired else process.replace_because
        if reason is None:
            return
        # A process that has retired by itself ends within the grace period.
        if len(slot.retired) >= _MAX_RETIRED and not process.is_retired:
            self._report_crowding(slot, reason)
            return
        log.info("replacing %s: %s", process, reason)
        process.send(Retire())
        process.is_retired = True
        slot.retired.append(process)
        slot.process = None
        slot.is_crowded = False
        slot.has_recycled = True
        slot.deaths = 0
        if process.running_since is not None:
            slot.uptime += time.monotonic() - process.running_since

    def _report_crowding(self, slot: _Slot, reason: str) -> None:
        if not slot.is_crowded:
            slot.is_crowded = True
            log.warning(
                "%s is not replaced until one of its %d old processes has ended, although %s",
                slot.process,
                len(slot.retired),
                reason,
            )

    def _kill(self, process: Process) -> None:
        if process.deadline <= time.monotonic():
            names = "".join(
                f", in {one.workflow} ({name_step(one.key, one.label)})" for one in process.overdue
            )
            log.error("killing %s: it has exceeded --kill-after, and is blocked%s", process, names)
        self._announce_overdue(process)
        process.was_killed = True
        process.kill()

    def _announce_overdue(self, process: Process) -> None:
        """Tells all processes which steps `--kill-after` ends, before their workflows resume."""
        now = time.monotonic()
        steps = [one for one in process.overdue if one.at <= now and one not in process.announced]
        process.announced.update(steps)
        self._killed = [*self._killed, *steps][-_MAX_KILLED:]
        for other in self._processes:
            other.send(*steps)

    def _forward_resumed(self, process: Process) -> None:
        while process.resumed:
            resumed = process.resumed.pop()
            self._killed = [step for step in self._killed if step.workflow != resumed.workflow]
            for other in self._processes:
                other.send(resumed)

    # Stopping

    def _finish_if_idle(self) -> None:
        """Ends a burst once all processes are idle.

        No process ends while another works, since that one may start children or jobs.
        """
        if all(slot.is_done for slot in self._slots):
            self._stop("the burst")
            return
        working = [process for slot in self._slots for process in slot.processes]
        if not working or any(one.is_retired or one.ending or not one.is_idle for one in working):
            return
        if self._lost.due_at < math.inf or time.monotonic() < self._burst_lasts_until:
            return  # an ended process has left workflows that will be due soon
        for slot in self._slots:
            if slot.process is None:
                slot.is_done = True
            elif not slot.process.is_finishing:
                slot.process.is_finishing = True
                slot.process.send(Finish())

    def _handle_signal(self, number: int) -> None:
        if number in (signal.SIGTERM, signal.SIGINT):
            if not self._stop_requests.count(number):
                return
            self._stop_signals += 1
            if number == signal.SIGINT and not self._has_run:
                self._error = self._error or KeyboardInterrupt()
            if self._stop_signals == 1:
                self._stop(signal.Signals(number).name)
            else:
                self._hurry()
        # Repeats do not hurry the shutdown, since a terminal that closes may send two.
        elif number == signal.SIGHUP:
            self._stop("SIGHUP")
        elif number == signal.SIGQUIT:
            self._stop("SIGQUIT")
            for process in self._processes:
                process.end_within(0)
        elif number in (signal.SIGUSR1, signal.SIGUSR2):
            for process in self._processes:
                # A process that is still importing may have no handler yet, and would be killed.
                if process.running_since is not None or process.has_imported:
                    process.send_signal(number)

    def _fail(self, error: DurableError) -> None:
        self._error = self._error or error
        self._stop("an error")

    def _stop(self, cause: str) -> None:
        if self._is_stopping:
            return
        self._is_stopping = True
        for process in self._processes:
            process.send_signal(signal.SIGTERM)
            process.end_within(self._grace + _TIME_TO_EXIT)
        # Kill the standby outright, since the application may handle SIGTERM and keep it alive.
        for process in self._standby.processes:
            process.end_within(0)
        if self._processes:
            log.info("stopping after %s: running steps have %g s", cause, self._grace)

    def _hurry(self) -> None:
        for process in self._processes:
            process.send_signal(next_stage_signal())
            if self._stop_signals >= _LAST_STAGE:
                process.end_within(_TIME_TO_EXIT)
        log.info("signal %d: running workflows are requeued now", self._stop_signals)

    def _note_end_in_shutdown(self, process: Process, status: int) -> None:
        # These signals can kill a process only before its worker begins or after it has stopped, so
        # no work is lost.
        harmless = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, next_stage_signal())
        is_graceful = status == 0 or -status in harmless
        if is_graceful or process.running_since is None:
            return
        if process.was_killed:
            end = "did not stop in time, and was killed"
        else:
            end = f"{process.describe_end()} during the shutdown"
        message = process.error or f"{process} {end}: its workflows resume when their leases expire"
        if self._error is None:
            self._error = DurableError(message)
        elif message != str(self._error):
            log.error("%s", message)


def _kill_at(process: Process) -> float:
    return min(process.kill_at, process.deadline + _TIME_TO_EXIT)


@contextmanager
def _signals_in_pipe() -> Generator[int]:
    """Yields a pipe that gets one byte for each signal, with the signal's number."""
    numbers = [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGCHLD]
    numbers += [signal.SIGUSR1, signal.SIGUSR2]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # `nohup` ignores it
        numbers.append(signal.SIGHUP)
    read_end, write_end = os.pipe()
    os.set_blocking(read_end, False)
    os.set_blocking(write_end, False)
    former_pipe = signal.set_wakeup_fd(write_end)
    former_handlers = {number: signal.signal(number, _do_nothing) for number in numbers}
    try:
        yield read_end
    finally:
        for number, handler in former_handlers.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
        signal.set_wakeup_fd(former_pipe)
        os.close(read_end)
        os.close(write_end)


def _do_nothing(number: int, frame: FrameType | None) -> None:
    """Handles a signal, because Python writes to the wakeup pipe only for one with a handler."""


def _read_signals(pipe: int) -> list[int]:
    """Returns the numbers of the signals that have arrived, sorted so that SIGINT precedes SIGTERM.

    Simultaneous signals have no order, and a SIGINT after a SIGTERM would count as a second request
    to stop.
    """
    try:
        return sorted(os.read(pipe, 4096))
    except BlockingIOError:
        return []
