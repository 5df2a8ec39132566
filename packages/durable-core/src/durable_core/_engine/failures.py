"""Records a step's exception before anything follows from it.

    try:
        await run.step("ship", ship)  # raises once
    except ConnectionError:
        await run.step("refund", refund)  # no replay may ship after this

An exception has no record at first, so that a retry of the workflow runs the step again. Once the
function goes on, the exception is recorded, and every replay raises it again. A loop that only
repeats its calls, under the same names, has not gone on.

Clauses: [RUN-CAUGHT] [RUN-CAUGHT-FINAL]
"""

import os
from collections.abc import Sequence
from functools import partial

from durable_core import keys
from durable_core._engine.calls import Names, Request
from durable_core._engine.records import Halted, Records
from durable_core._failure_report import leaves, origins_of, steps_behind
from durable_core._introspection.tracebacks import innermost_file
from durable_core._marks import mark_step
from durable_core._steps.storing import store_details
from durable_core.errors import SAME_EVERY_PASS, NeedsFlow, NotEncodable, NotParsed, StepFailed
from durable_core.history._caught import CaughtRecords, shorten
from durable_core.history._classes import MissingClasses
from durable_core.history._failures import advice_on_caught, as_caught, replayed, step_failed
from durable_core.history._retries import (
    Caught,
    attempt_count,
    attempt_key,
    exhausted_key,
    next_attempt_key,
    read_caught,
)

_CORE = os.path.dirname(keys.__file__) + os.sep


class Failures[E]:
    """The exceptions that the calls of one pass have raised.

    Attributes:
        unrecorded: The last exception of each call, while it has no record.
    """

    def __init__(self, records: Records[E], names: Names) -> None:
        self._records = records
        self._names = names
        self._stored = CaughtRecords()
        self.missing: MissingClasses = MissingClasses()
        self.unrecorded: dict[str, Exception] = {}
        # The exceptions of each call, in their stored form. A loop may get several from one step.
        self._to_record: dict[str, list[Caught]] = {}
        self._due: list[str] = []
        self._recorded: dict[str, Exception] = {}
        # The steps that have raised `StepFailed`, with no other step begun since.
        self._just_failed: set[str] = set()
        self._handler_steps: list[Request] = []

    @property
    def errors(self) -> list[BaseException]:
        """All exceptions that this object holds for `why_final`."""
        handled = [
            request.handled for request in self._handler_steps if request.handled is not None
        ]
        return [*self.unrecorded.values(), *self._recorded.values(), *handled]

    def raise_recorded(self, key: str) -> None:
        """Raises the recorded failure of a call, if it has one.

        A recorded exception that the workflow caught is replayed only once: a repetition of the
        call gets the next one, or runs.
        """
        values, workflow = self._records.values, self._records.workflow
        if (record := self._stored.failure_key(values, key)) is None:
            return
        if (caught := read_caught(values[record])) is None:
            failed = step_failed(workflow, key, values[record])
            self.note_raised(key, failed)
            raise failed
        self._stored.upcoming(values, key).popleft()
        self._recorded[key] = replayed(workflow, key, caught, self.missing)
        self._names.note_failure(key)
        raise self._recorded[key]

    def note_raised(self, key: str, error: Exception) -> None:
        """Notes the exception of a call, before the function can change it."""
        records = self._records
        mark_step(error, key)
        # The call has a record, so reading it has raised, and every replay will raise the same.
        if key in records.values:
            return
        if isinstance(error, StepFailed) and self._stored.failure_key(records.values, key):
            self._just_failed.add(key)
            return
        store = partial(store_details, records.checkpointer, records.workflow)
        self._to_record.setdefault(key, []).append(as_caught(error, store))
        self.unrecorded[key] = error
        self._names.note_failure(key)

    def note_calls(self, requests: Sequence[Request]) -> None:
        """Notes the next call, or the calls of a gather."""
        for request in requests:
            if request.is_step:
                self._just_failed.clear()
                if request.is_in_handler:
                    self._handler_steps.append(request)
        if not self.unrecorded:
            return
        called = {request.key for request in requests if request.method != "input"}
        if all(key in self.unrecorded or key in self._names for key in called):
            for key in called & self.unrecorded.keys():
                self._to_record[key][-1].is_repeated = True
        else:
            self.note_going_on()

    def note_going_on(self) -> None:
        """Notes that the function has continued past its exceptions, so they must be recorded."""
        self._due = list(self.unrecorded)

    @property
    def has_due(self) -> bool:
        """Whether `record_due` has something to do."""
        return bool(self._due)

    async def record_due(self) -> None:
        """Records the exceptions that the workflow function has caught and continued past."""
        while self._due:
            key = self._due[0]
            self._stored.skip_own(key)
            for caught in self._to_record.pop(key):
                await self._record(key, caught)
            self._recorded[key] = self.unrecorded.pop(key)
            # Removed only after the writes: until then, `has_due` holds back a gather's other
            # calls.
            del self._due[0]

    async def _record(self, key: str, caught: Caught) -> None:
        position = attempt_count(self._records.values, key) + 1
        record = attempt_key(key, position)
        try:
            await self._records.record_own(record, caught.as_record(position))
        except Halted as halted:
            if not isinstance(halted.error, NotEncodable):
                raise
            await self._records.record_own(record, shorten(caught).as_record(position))

    def why_final(self, error: BaseException) -> str:
        """Returns why an exception that has left the function must not be retried, or ""."""
        # The error comes from a step without a recorded failure, such as a refund that raised in
        # the `except` block of another step. A retry runs that step again.
        if steps_behind(error, self.unrecorded):
            return ""
        if steps := steps_behind(error, self._recorded):
            return advice_on_caught(steps[0])
        for origin in origins_of(error, set()):
            for request in self._handler_steps:
                if request.handled is origin:
                    return f"It is not retried, because {request.key!r} may have compensated for it"
        return ""

    async def prepare_revival(self) -> None:
        """Resets the attempts of the steps that have failed the workflow, for a later `revive`.

        A failed step after which another step has begun stays failed.
        """
        values = self._records.values
        for key in sorted(self._just_failed):
            if exhausted_key(values, key) is not None:
                await self._records.record_own(next_attempt_key(values, key), None)


def is_worth_retrying(error: BaseException) -> bool:
    """Returns whether another pass of the same code may end without an exception."""
    return not all(map(_would_recur, leaves(error)))


def _would_recur(error: BaseException) -> bool:
    if isinstance(error, NotParsed):
        # A deploy may yet make an older record readable, so only a fresh one is final.
        return error.fresh
    # Raised inside `durable_core`, these mean a wrong argument, which a retry would repeat.
    if isinstance(error, (TypeError, ValueError)):
        return innermost_file(error).startswith(_CORE)
    return isinstance(error, (NeedsFlow, *SAME_EVERY_PASS))
