"""Runs an attempt again that the signal to stop the worker may have caused to fail.

systemd and Heroku send SIGTERM to every process of a service, so this fails during a restart:

    def convert() -> None:
        subprocess.run(["ffmpeg", ...], check=True)

[RUN-WORK-INTERRUPTED] If a signal in `signals` comes during an attempt of a step, and the attempt
    then fails, the failure is logged and not recorded, and the workflow is requeued. The worker
    does so once for each attempt, and never after `GiveUp` or another final error, an exception in
    `failures`, the step's `timeout`, with `at_most_once` or `count_lost`, or after `drain()`.
"""

import asyncio
import threading
from concurrent.futures import CancelledError
from contextlib import suppress
from signal import SIGINT, SIGTERM

from durable_core import keys
from durable_core.engines.failures import is_marked_final, leaves
from durable_core.engines.steps import is_retryable
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime.events import log
from durable_flow.runtime.hooks._policies import StepPolicies
from durable_flow.runtime.worker._settings import WorkerSettings

# seconds by which a signal to all processes may reach a subprocess before it reaches the worker
_SIGNAL_DELAY = 1.0
# seconds for which a step's thread waits for an event loop that is blocked
_LOOP_DELAY = 10.0
# The exit statuses of a program that SIGTERM or SIGINT has ended, as `subprocess` and as a shell
# report them.
_EXIT_STATUSES = (-SIGTERM, -SIGINT, 128 + SIGTERM, 128 + SIGINT)


class StopSignal:
    """Whether a worker handles signals, and whether one has come."""

    def __init__(self, *, is_handled: bool) -> None:
        self._is_handled = is_handled
        self._event_loop = asyncio.get_running_loop()
        self._loop_thread = threading.current_thread()
        self.has_come = asyncio.Event()

    async def expect(self, error: BaseException) -> None:
        """Waits briefly for a signal to stop, if the error shows that one killed a subprocess."""
        if self._is_handled and _is_of_stopped_program(error):
            with suppress(TimeoutError):
                async with asyncio.timeout(_SIGNAL_DELAY):
                    await self.has_come.wait()

    def expect_in_thread(self, error: BaseException) -> None:
        """Runs `expect` from a step's thread, so that the event loop handles a pending signal."""
        if self._is_handled and threading.current_thread() is not self._loop_thread:
            # The event loop may be blocked, or have ended.
            with suppress(TimeoutError, CancelledError, RuntimeError):
                expecting = asyncio.run_coroutine_threadsafe(self.expect(error), self._event_loop)
                expecting.result(_SIGNAL_DELAY + _LOOP_DELAY)


class InterruptedAttempts:
    """Decides which failed attempts of one pass do not count, as a signal may have caused them.

    See `test_worker_stop_signal.py`.
    """

    def __init__(
        self,
        stop_signal: StopSignal,
        records: Records,
        policies: StepPolicies,
        settings: WorkerSettings,
    ) -> None:
        self._stop_signal = stop_signal
        self._records = records
        self._policies = policies
        self._settings = settings

    def would_excuse(self, step: str, error: BaseException) -> bool:
        """Returns whether an attempt that fails now runs again. It may block a step's thread."""
        self._stop_signal.expect_in_thread(error)
        if not self._stop_signal.has_come.is_set() or not is_retryable(error):
            return False
        is_final = is_marked_final(error) or isinstance(error, tuple(self._settings.give_up_on))
        return not is_final and self._marker_of(step) not in self._records

    async def excuse(self, step: str, error: BaseException) -> bool:
        """Returns whether a failed attempt runs again, and if so records the excuse."""
        await self._stop_signal.expect(error)
        if not self.would_excuse(step, error):
            return False
        await self._records.note(self._marker_of(step), None)
        log.warning(
            "%s: %s raised %s after the signal to stop, which may be the cause: the attempt "
            "does not count, and runs again",
            self._records.workflow,
            name_step(step, self._policies.label_of(step)),
            type(error).__name__,
        )
        return True

    def _marker_of(self, step: str) -> str:
        """Returns the key that notes that the current attempt was excused.

        Every release ignores keys with this prefix.
        """
        return f"{keys.BEGAN}stop:{history.attempt_count(self._records, step)}:{step}"


def _is_of_stopped_program(error: BaseException) -> bool:
    return any(getattr(leaf, "returncode", None) in _EXIT_STATUSES for leaf in leaves(error))
