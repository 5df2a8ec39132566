"""Keeps the unrecorded exceptions of steps, and records them when `Failures` decides to.

Clauses: [RUN-CAUGHT]
"""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass
from functools import partial

from durable_core.engines.records import Caught, as_caught, shorten
from durable_core.engines.steps import store_details
from durable_core.errors import NotEncodable
from durable_flow.runtime import history
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.failures.unread import Visibility
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import Task


@dataclass(slots=True)
class Raised:
    """The exceptions of one step since its last record, and the task that got the last one.

    `path` is the path of the task's branch. `cause` is the value of `Lane.causes`, a count of
    events, when the last exception was raised. `at` is that time, by the claim's monotonic clock.
    """

    caught: list[Caught]
    task: Task
    visibility: Visibility
    path: str
    cause: int
    at: float


class Unrecorded:
    """Holds the exceptions that steps have raised in one pass, until they are recorded.

    Args:
        protected: The steps that run in spite of a cancellation. [RUN-CANCEL-CLEANUP]
        admitted: The calls that a shield lets run in spite of a cancellation. [RUN-CANCEL-SHIELD]

    Attributes:
        errors: The last exception of each step, while unrecorded.
        raised: What else is known about each exception.
        repeating: The failed steps that the workflow has called again.
        due: The steps whose exceptions are to be recorded before the next work.
        recorded: The last recorded exception of each step.
        for_cleanup: The steps whose exceptions were recorded for a cleanup such as `finally`, and
            not because an `except` block has acted on them.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        protected: Collection[str],
        admitted: Collection[str],
    ) -> None:
        self._calls = calls
        self._records = records
        self._writing: asyncio.Lock | None = None
        self.errors: dict[str, Exception] = {}
        self.raised: dict[str, Raised] = {}
        self.repeating: set[str] = set()
        self.due: dict[str, None] = {}
        self.recorded: dict[str, Exception] = {}
        self.for_cleanup: set[str] = set()
        # The unrecorded exceptions of the steps that have succeeded on a repetition, by step.
        self._overcome: dict[str, list[Caught]] = {}
        # For each step whose exceptions are being written, the number of the first `again:` record
        # of that write.
        self._first_positions: dict[str, int] = {}
        self._protected = protected
        self._admitted = admitted

    @property
    def is_left_to_cancellation(self) -> bool:
        """Whether the next pass raises `Cancelled` at a failed step, so that no record is needed.

        It does not if a step of a cleanup has failed, or is about to act on a failure:

            try:
                await run.step("ship", ship)  # raises, and the workflow is cancelled meanwhile
            except ConnectionError:
                await run.step("refund", refund)  # is protected, and runs

        Test: `test_an_exception_that_a_protected_step_acts_on_is_recorded`.

        A shielded branch acts on the failure too.
        Test: `test_a_shielded_branch_may_catch_the_exception_of_a_step`.
        """
        records = self._records
        is_pending = history.is_cancellation_pending(records)
        return is_pending and not self._admitted and all(map(records.result_of, self._protected))

    def add(self, step: str, error: Exception, cause: Exception) -> None:
        """Notes that the running task gets an error because a step has raised `cause`."""
        store = partial(store_details, self._records.checkpointer, self._records.workflow)
        caught = self.raised[step].caught if step in self.raised else []
        caught.append(as_caught(cause, store))
        task = self._calls.current_task()
        visibility = Visibility(task, error)
        path = branch.get().path
        now = self._records.claim.monotonic()
        self.raised[step] = Raised(caught, task, visibility, path, self._calls.lane.causes, now)
        self.errors[step] = error

    def begin_repetition(self, step: str) -> bool:
        """Returns whether a call repeats a step whose exception needs no record so far.

            while True:
                with suppress(ConnectionError):
                    return await run.step("ship", ship)

        Test: `test_a_loop_that_repeats_the_name_leaves_no_record`.
        """
        if step not in self.errors or step in self.due:
            return False
        self.repeating.add(step)
        self.raised[step].caught[-1].is_repeated = True
        return True

    def end_repetition(self, step: str) -> None:
        """Notes that the repetition of a step has failed too, or was cancelled."""
        self.repeating.discard(step)

    def add_recorded(self, step: str, error: Exception, is_for_cleanup: bool) -> None:
        """Adds an exception that has a record, from this pass or an earlier pass."""
        self.recorded[step] = error
        self.for_cleanup.discard(step)
        if is_for_cleanup:
            self.for_cleanup.add(step)

    def keep_position(self, step: str) -> None:
        """Gives the exception of a step a position in the recorded order."""
        if self._calls.order is not None:
            self._calls.order.keep_return(self._calls.ordered_as(step))

    def steps_in_view(self) -> list[str]:
        """Returns the steps whose unrecorded exceptions the workflow may act on.

        That leaves out an exception that has ended a task, as long as no branch can have noticed
        it.
        """
        for step in [step for step in self.repeating if step in self._records]:
            self._overcome[step] = self.raised[step].caught
            self._forget(step)
        return [
            step
            for step, raised in self.raised.items()
            if not raised.visibility.is_unseen
            and step not in self.due
            and step not in self.repeating
        ]

    def _forget(self, step: str) -> None:
        self.errors.pop(step, None)
        self.raised.pop(step, None)
        self.repeating.discard(step)

    def make_due(self, steps: list[str], *, is_for_cleanup: bool) -> None:
        """Notes that the exceptions of some steps have to be recorded."""
        for step in steps:
            self.due[step] = None
            self.raised[step].caught[-1].is_for_cleanup = is_for_cleanup
            self.keep_position(step)

    async def record_due(self) -> None:
        """Records the due exceptions, unless the next pass raises `Cancelled` at their steps."""
        if not self.due or self.is_left_to_cancellation:
            return
        self._writing = self._writing or asyncio.Lock()
        async with self._writing:
            while self.due:
                await self._record_overcome()
                step = next(iter(self.due))
                await self._record(step)
                del self.due[step]

    async def _record_overcome(self) -> None:
        """Records the exceptions of the steps that have succeeded after all.

            for _ in range(3):
                with suppress(ConnectionError):
                    await run.step("pack", pack)  # raises once
                    return await run.step("ship", ship)  # raises twice
            await run.step("refund", refund)

        Without the exception of "pack", a replay would have a round left, and ship.
        Test: `test_a_replay_has_no_round_left_if_several_steps_have_used_them_up`.
        """
        while self._overcome:
            step, exceptions = next(iter(self._overcome.items()))
            await self._write(step, exceptions)
            del self._overcome[step]

    async def _record(self, step: str) -> None:
        """Records the exceptions that a step has raised since its last record."""
        raised = self.raised[step]
        await self._write(step, raised.caught)
        self.add_recorded(step, self.errors[step], raised.caught[-1].is_for_cleanup)
        self._forget(step)

    async def _write(self, step: str, exceptions: list[Caught]) -> None:
        """Writes a record for each exception.

            raise ConnectionError("away", huge_response)  # in a step function

        If the store refuses the exception, the record keeps only the class and the beginning of the
        message. Otherwise the workflow's next call would raise `NotEncodable`.
        Test: `test_an_exception_that_the_store_refuses_is_recorded_in_short`.
        """
        records = self._records
        # Reuse the numbers of an earlier, cancelled write, since its records may have reached the
        # store.
        if step not in self._first_positions:
            self._first_positions[step] = history.attempt_count(records, step) + 1
        records.caught.skip_own(step)
        for position, caught in enumerate(exceptions, self._first_positions[step]):
            key = history.attempt_key(step, position)
            try:
                await records.record(key, caught.as_record(position))
            except NotEncodable:  # it is too large, or the codec refuses an attribute
                await records.record(key, shorten(caught).as_record(position))
        del self._first_positions[step]

    def ended_tasks(self) -> list[Task]:
        """Returns the ended tasks to which this object still refers."""
        return [raised.task for raised in self.raised.values() if raised.task.done()]

    def clear(self) -> None:
        """Drops the references to tasks and frames when the pass is over."""
        self.errors.clear()
        self.raised.clear()
        self.recorded.clear()
