"""`Outcomes`: records what a step function has returned or raised, as its options demand."""

import asyncio
from datetime import timedelta
from functools import partial

from durable_core import history, keys
from durable_core._backoff import Retry, is_retryable
from durable_core._failure_report import is_exception_group, message_of
from durable_core._functions.groups import final_member
from durable_core._functions.step_contexts import bound_at, bound_for
from durable_core._kernel.calls import Call, Step
from durable_core._kernel.driver.writer import Writer
from durable_core._marks import is_of_killed_attempt, mark_out_of_group
from durable_core._operations.details import store_details
from durable_core._records.attempts import record_failed_attempt
from durable_core._step_options import counts_lost, failures_of
from durable_core._steps.results import Planned, record_result
from durable_core.errors import AttemptLost, DurableError, Interruption, NotEncodable, TooLarge
from durable_core.history._details import as_field
from durable_core.history._engine_events import FailedWith, Unknown
from durable_core.history._lost_attempts import begun_key
from durable_core.history._retries import NEW_ROUND

_LOST = "it was cut off, as by a crash or a shutdown, and may have had its effect"
_ADVICE_ON_EXIT = (
    "retry= does not count that: catch it in the step, and raise an ordinary exception"
)


class Outcomes:
    """Writes the one record or event with which an attempt ends."""

    def __init__(self, writer: Writer, call: Call, step: Step) -> None:
        self._journal = writer.journal
        self._writer = writer
        self._records = writer.records
        self._call = call
        self._key = call.key
        self._step = step
        self._options = step.options
        self._retry = step.options.get("retry")

    async def settle_lost_attempt(self) -> bool:
        """Ends an earlier attempt that has left only its marker. Returns whether there is one."""
        records = self._records
        if keys.START + self._key in records:
            await self._writer.add(Unknown(self._call.name))
            return True
        if self._has_withdrawn_attempts():
            await records.note(history.next_attempt_key(records, self._key), dict(NEW_ROUND))
        if self._retry and counts_lost(self._options) and begun_key(records, self._key) in records:
            await self._record_attempt(self._retry, AttemptLost(_LOST), None)
            return True
        return False

    def _has_withdrawn_attempts(self) -> bool:
        """Returns whether a retry has given the step all its attempts again."""
        journal = self._journal
        if self._records.has_failures and history.exhausted_key(self._records, self._key):
            return True
        if not journal.was_withdrawn(self._call):
            return False
        marker = journal.positions.get(begun_key(self._records, self._key))
        return marker is not None and marker < journal.standing.withdrawn_at[self._call.name]

    async def record_result(self, value: object, took: timedelta) -> None:
        """Records a result, or why it cannot be stored."""

        async def write() -> None:
            recorded = await record_result(self._records, self._key, value, self._step.parse, took)
            if recorded.first and type(recorded) is not Planned:
                self._journal.fresh.add(self._key)

        try:
            await self._writer.place(write, self._key)
        except TooLarge as refused:
            await self._writer.add_too_large(self._call, refused)
        except NotEncodable as refused:
            await self._writer.add_raised(self._call, refused)

    def out_of_group(self, raised: BaseException) -> BaseException:
        """Returns the final answer in an exception group that `retry=` would retry, if any."""
        if not is_exception_group(raised) or self._retry is None:
            return raised
        member = final_member(raised, failures_of(self._options))
        if member is None or not self._step.policy.accepts_group(self._records.workflow, raised):
            return raised
        bound_for(member, raised)
        if self._step.policy.is_called_by_user:
            mark_out_of_group(member, self._key)
        return member

    async def record_error(self, raised: BaseException, took: timedelta) -> None:
        """Records an exception as a failure, a failed attempt, or the step's own exception."""
        records = self._records
        error = self._as_exception(raised)
        if records.hooks.on_raised is not None:
            records.hooks.on_raised(error, bound_at(raised))
        details = store_details(records.checkpointer, records.workflow, error)
        duration = None if is_of_killed_attempt(error) else took
        self._journal.originals[self._call.name] = error
        if self._key in self._journal.positions:  # its transaction has committed all the same
            return
        own = (records.workflow, self._key)
        if isinstance(error, TooLarge) and (error.workflow, error.key) == own:
            await self._writer.add_too_large(self._call, error)
        elif isinstance(error, failures_of(self._options)):
            if await self._step.policy.is_overruled(records):
                return
            failure = history.RecordedFailure(type(error).__name__, message_of(error))
            record = failure.as_record() | as_field(details)
            if keys.FAILED + self._key in records:  # a cancellation has withdrawn that one
                await self._writer.add(FailedWith(self._call.name, record))
            else:
                await self._writer.record(keys.FAILED + self._key, record, duration)
        elif self._options.get("at_most_once"):
            await self._writer.add(Unknown(self._call.name))
        elif self._retry and is_retryable(error, even_own=self._step.policy.is_undo):
            await self._record_attempt(self._retry, error, duration)
        else:
            await self._writer.add_raised(self._call, error)

    async def _record_attempt(self, retry: Retry, error: Exception, took: timedelta | None) -> None:
        records, key = self._records, self._key
        self._journal.originals[self._call.name] = error
        write = partial(record_failed_attempt, records, key, self._step.policy, retry, error, took)
        await self._writer.place(write, history.next_attempt_key(records, key), key)

    def _as_exception(self, raised: BaseException) -> Exception:
        """Returns what a step's exception means for the workflow. Raises what ends the pass.

        `sys.exit()` only fails the step, or one workflow could stop every worker in turn.
        """
        workflow = self._records.workflow
        step = f"step {self._key!r} of workflow {workflow!r}"
        kind = type(raised).__name__
        match raised:
            case Exception():
                return raised
            case asyncio.CancelledError():
                what = f"the function of {step} was cancelled, and not by this library"
                error = self._uncounted(what)
            case KeyboardInterrupt():
                raise raised
            case Interruption() if getattr(raised, "workflow", None) == workflow:
                raise raised
            case Interruption():
                what = f"an interruption that belongs to another workflow: {kind}: {raised}"
                error = DurableError(f"{step} raised {what}")
            case _:
                error = self._uncounted(f"{step} raised {kind}({raised})")
        error.__cause__ = raised
        return error

    def _uncounted(self, what: str) -> DurableError:
        if self._retry and not counts_lost(self._options) and not self._step.policy.label:
            what += f". {_ADVICE_ON_EXIT}"
        return DurableError(what)
