"""What the small engine does after a step has raised.

An exception has no record at first, so that a retry of the workflow runs the step again. That is
right only while nothing has followed from it. So it is recorded before the function's next new call
and before its return, and every replay then raises it again. A loop that only repeats its calls,
under the same names, has not gone on.
"""

from collections.abc import Collection
from functools import partial

from durable_core import keys
from durable_core._engine.records import Halted, Records
from durable_core._failure_report import origins_of, steps_behind
from durable_core._marks import mark_step
from durable_core._steps.storing import store_details
from durable_core.errors import DuplicateStep, NotEncodable, StepFailed
from durable_core.history._caught import CaughtRecords, shorten
from durable_core.history._failures import advice_on_caught, as_caught, replayed, step_failed
from durable_core.history._retries import (
    Caught,
    attempt_count,
    exhausted_key,
    next_attempt_key,
    read_caught,
)


class Failures[E]:
    """The names and the exceptions of the calls of one pass.

    Attributes:
        errors: The last exception of each step, while it has no record.
    """

    def __init__(self, records: Records[E]) -> None:
        self._records = records
        self._upcoming = CaughtRecords()
        self._count = 0  # of the exceptions that calls have raised
        self._names: dict[str, tuple[int, object]] = {}  # with that count, and what was called
        self._unrecorded: dict[str, list[Caught]] = {}
        self.errors: dict[str, Exception] = {}
        self._due: list[str] = []
        self._recorded: dict[str, Exception] = {}
        self._just_failed: set[str] = set()  # for good, and no call has followed
        self._handled: list[tuple[BaseException, str]] = []  # each with a step in its handler

    def has_name(self, key: str) -> bool:
        """Returns whether an earlier call of this pass had a name."""
        return key in self._names

    def take_name(self, key: str, what: object) -> None:
        """Takes the name of a call. After a failure, a loop may repeat its earlier calls."""
        keys.check_own_key(self._records.workflow, key)
        if (earlier := self._names.get(key)) is not None:
            count, called = earlier
            if count == self._count or not _is_same(called, what):
                raise DuplicateStep(self._records.workflow, key)
        self._names[key] = self._count, what

    def is_to_replay(self, step: str) -> bool:
        """Returns whether the next call of a step raises an exception that was caught before."""
        return bool(self._upcoming.upcoming(self._records.values, step))

    def raise_recorded(self, key: str) -> None:
        """Raises a step's recorded failure. One that the function has caught is raised once."""
        values, workflow = self._records.values, self._records.workflow
        if (record := self._upcoming.failure_key(values, key)) is None:
            return
        if (caught := read_caught(values[record])) is None:
            self.note_raised(key, error := step_failed(workflow, key, values[record]))
            raise error
        self._upcoming.upcoming(values, key).popleft()
        self._recorded[key] = replayed(workflow, key, caught)
        self._free(key)
        raise self._recorded[key]

    def note_raised(self, key: str, error: Exception) -> None:
        """Notes the exception of a step, in the state in which the function gets it."""
        mark_step(error, key)
        values = self._records.values
        if isinstance(error, StepFailed) and self._upcoming.failure_key(values, key) is not None:
            self._count += 1
            self._just_failed.add(key)
        elif key not in values:  # or the record is the cause, and raises this again
            store = partial(store_details, self._records.checkpointer, self._records.workflow)
            self._unrecorded.setdefault(key, []).append(as_caught(error, store))
            self.errors[key] = error
            self._free(key)

    def note_calls(self, calls: Collection[str]) -> None:
        """Notes the next call, or those of a gather."""
        if calls:
            self._just_failed.clear()
        if not all(key in self._unrecorded or key in self._names for key in calls):
            self.note_return()
            return
        for key in self._unrecorded.keys() & calls:
            self._unrecorded[key][-1].is_repeated = True

    def note_return(self) -> None:
        """Notes that the function has gone on."""
        self._due = list(self._unrecorded)

    def note_handled(self, error: BaseException, step: str) -> None:
        """Notes a step in an `except` or a `finally`, which may compensate for the exception."""
        self._handled.append((error, step))

    async def record_due(self) -> None:
        """Records the exceptions after which the function has gone on."""
        records = self._records
        while self._due:
            step = self._due.pop(0)
            self._upcoming.skip_own(step)
            for caught in self._unrecorded.pop(step):
                key = next_attempt_key(records.values, step)
                position = attempt_count(records.values, step) + 1
                try:
                    await records.note(key, caught.as_record(position))
                except Halted as halted:
                    if not isinstance(halted.error, NotEncodable):
                        raise
                    await records.note(key, shorten(caught).as_record(position))
            self._recorded[step] = self.errors.pop(step)

    def why_final(self, error: BaseException) -> str:
        """Returns why an exception that has left the function must not be retried, or ""."""
        if steps_behind(error, self.errors):  # as when the refund has raised too
            return ""
        for step in steps_behind(error, self._recorded):
            return advice_on_caught(step)
        for origin in origins_of(error, set()):
            for step in (step for handled, step in self._handled if handled is origin):
                return f"It is not retried, because {step!r} may have compensated for it"
        return ""

    async def prepare_revival(self) -> None:
        """Gives new attempts to the steps that have failed the workflow, unless a call followed."""
        for step in sorted(self._just_failed):
            if exhausted_key(self._records.values, step) is not None:
                await self._records.note(next_attempt_key(self._records.values, step), None)

    def _free(self, key: str) -> None:
        self._count += 1
        self._names.pop(key, None)


def _is_same(one: object, other: object) -> bool:
    try:
        return bool(one == other)
    except Exception:  # an array compares each of its elements
        return False
