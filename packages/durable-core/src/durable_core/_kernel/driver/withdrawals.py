"""`Withdrawals`: tells operators of the exceptions that the worker withdraws and retries."""

from collections.abc import Iterable
from datetime import timedelta

from durable_core._kernel.calls import Call
from durable_core._kernel.errors import stems_from
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.machine import Machine
from durable_core._log import log
from durable_core._seam import StepBackoff
from durable_core.errors import StepFailed
from durable_core.history._engine_events import key_of


class Withdrawals:
    """Logs each such exception once.

    If one has left the function, and the pass then only waits, the worker reports that as the
    failure of the turn. So the log of an exception waits until the pass has other things to do.
    """

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._unlogged: dict[str, Exception] = {}  # by the names of the calls
        self._left_function: tuple[str, BaseException] | None = None

    def note(self, names: Iterable[str], error: BaseException | None) -> None:
        """Takes calls that have just been withdrawn, and the function's error, if it has one."""
        self.log()
        originals = self._journal.originals
        self._unlogged = {name: originals.pop(name) for name in names if name in originals}
        if error is not None and self._unlogged:
            self._left_function = next(iter(self._unlogged)), error

    def log(self) -> None:
        for name, error in self._unlogged.items():
            if (backoff := self._journal.standing.backoffs.get(name)) is not None:
                key = key_of(name)
                again_in = max(backoff.due - self._journal.records.claim.now(), timedelta(0))
                self._report(key, f"attempt {backoff.failures} of step {key!r}", error, again_in)
        self._unlogged = {}
        self._left_function = None

    def log_unread(self, machine: Machine) -> None:
        """Logs what has ended a task for good, while nothing awaits that task.

            asyncio.create_task(run.step("mail", mail))  # fails at its last attempt

        That is once for a step's exception, and in each pass for a bug in the task. A step with a
        policy has logged its attempts itself.
        """
        originals = self._journal.originals
        for error in machine.failures.unread():
            if not isinstance(error, Exception) or isinstance(error, StepFailed):
                continue
            if name := next((one for one in originals if stems_from(error, originals[one])), ""):
                del originals[name]
                key = key_of(name)
                self._report(key, f"step {key!r} in a background task", error, None)
            elif machine.failures.is_own(error):
                self._report("", "a background task", error, None)

    def _report(self, key: str, label: str, error: Exception, again_in: timedelta | None) -> None:
        if (on_failure := self._journal.records.hooks.on_failure) is not None:
            on_failure(key, label, error, again_in)
        else:
            log.warning("%s: %s failed", self._journal.workflow, label, exc_info=error)

    def at_suspension(self, calls: Iterable[Call]) -> StepBackoff | None:
        """Returns a call that waits for the worker's retry, and logs the others' exceptions."""
        waiting = {call.name: call for call in calls if self._is_backing_off(call)}
        name, error = self._left_function or ("", None)
        if name in waiting:
            self._unlogged = {}  # the worker logs the function's error in their place
        else:
            name, error = next(iter(waiting), ""), None
        self.log()
        if name not in waiting:
            return None
        backoff = self._journal.standing.backoffs[name]
        assert backoff.raised is not None
        caught = backoff.raised.error
        key = waiting[name].key
        return StepBackoff(key, backoff.failures, caught.kind, caught.message, caught.trace, error)

    def _is_backing_off(self, call: Call) -> bool:
        backoff = self._journal.backoff_of(call)
        if backoff is None or backoff.raised is None:
            return False
        return backoff.due > self._journal.records.claim.now()
