"""One pass: call the body, and find out how that ended."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from datetime import timedelta
from typing import Generic, cast
from weakref import ref

from durable_core._engine.branches import scope
from durable_core._engine.children import ending
from durable_core._engine.early_answers import EarlyAnswers
from durable_core._engine.interception import StepInterceptor
from durable_core._engine.introspection import until_done
from durable_core._engine.quiet import begin_body
from durable_core._engine.records import Records, last_attempt
from durable_core._engine.rejections import Rejections
from durable_core._engine.streams import current
from durable_core._engine.suspension import Calls
from durable_core._failure_report import is_group, leaves, step_of
from durable_core.contract import Durable, E_contra, Failed, Finished, T, T_co, Wait
from durable_core.current import running
from durable_core.errors import (
    Cancelled,
    DurableError,
    Fenced,
    GiveUp,
    Interruption,
    Misconfigured,
    NotParsed,
    StepFailed,
    Suspended,
)
from durable_core.keys import CANCEL, CANCELLED, INPUT, OUTCOME
from durable_core.run import Again, Run

BUDGET = timedelta(minutes=15)


@dataclass(frozen=True, slots=True)
class PassResult(Generic[T_co]):
    """How a pass ended, if it did not raise.

    Attributes:
        outcome: What the workflow returned, as it would come back from the store; or all that it
            waits for.
        hidden: The keys that the workflow waits for, if it hid the suspension and ended anyway.
        unasked: If it returned, the names of recorded results that it did not ask for.
        seen: The key of the last message that it read. It is empty if the workflow found none, and
            `None` if it did not read its inbox.
    """

    outcome: Finished[T_co] | tuple[Wait, ...]
    hidden: tuple[str, ...]
    unasked: tuple[str, ...]
    seen: str | None


class ActivePass(Generic[E_contra]):
    """One pass of a workflow, which `execute_pass` runs.

    Its owner uses it to interrupt the pass, and to record what the pass leaves to be recorded.
    """

    def __init__(
        self,
        records: Records[E_contra],
        durable: Durable[E_contra] | None = None,
        run_type: type[Run[E_contra]] = Run,
        *,
        interceptor: StepInterceptor[E_contra] | None = None,
    ) -> None:
        claim = records.claim
        self._workflow = claim.holder.workflow
        self.records = records
        self.calls = Calls(claim.holder, claim.now, claim.alive.total_seconds())
        self.run = run_type(self.calls, records, durable)
        self.run.interceptor = interceptor
        self.early: EarlyAnswers[E_contra] = self.run.early
        self.rejections: Rejections[E_contra] = self.run.rejections
        # the keys that the pass waits for, if the body returned all the same
        self.hidden: tuple[str, ...] = ()
        # whether a cancellation is left to a version of the body that reads more records
        self.waits_for_other_code = True

    @property
    def called(self) -> Collection[str]:
        """The names of the calls that the body has made, in that order."""
        return self.run.called

    @property
    def has_unrecorded_reads(self) -> bool:
        """Whether a read of the inbox found nothing, and that is not recorded yet."""
        return bool(self.run.empty_looks)

    @property
    def is_cancellation_delivered(self) -> bool:
        """Whether this pass has raised `Cancelled` in the body."""
        return self.calls.is_told

    async def record_empty_reads(self) -> None:
        """Records the reads of the inbox that found nothing. [RUN-RECEIVE-NONE]"""
        await self.run.record_looks()

    async def reset_attempts(self) -> None:
        """Gives the calls that made the workflow fail all their attempts, in case it is revived."""
        await self.run.allow_attempts()

    @property
    def retrying(self) -> tuple[str, str] | None:
        """A step that this pass waits to try again, and why."""
        for wait in self.calls.suspended:
            last = last_attempt(self.records, wait.key)[1] if wait.kind == "time" else None
            if last is not None and last["due"] is not None:
                return wait.key, f"step {wait.key!r}: {last['kind']}: {last['message']}"
        return None

    async def outcome(
        self, body: Callable[[Run[E_contra]], Awaitable[T]]
    ) -> Finished[T] | tuple[Wait, ...]:
        """Calls the body and returns how the pass ended.

        Cancelling this cancels the body, and waits for its calls.

        [RUN-RESUME-OUTCOME] It returns the body's value, as it would come back from the store, or
            all that the pass waits for, the same on every pass. A lost claim wins over everything;
            failures propagate without the suspensions that came along. On a workflow with an
            outcome it returns that without calling the body.
        [RUN-SUSPEND-BASE] `Fenced` and `Suspended` are `BaseException`s: `except Exception` does
            not absorb them. Those of another workflow, which an effect or a body may meet, are an
            ordinary failure.
        [RUN-SUSPEND-NOTED] From the moment the pass suspends its waits are final, whatever the body
            does with what they raise: `gather`, `wait` and `except BaseException` may hide it. If
            the body then returns, or raises an error of its own, that is ignored, and the next pass
            calls it again. If it returns after the workflow was lost, `Fenced` is raised.

        Raises: `Fenced`, `NotEncodable` for the body's value, and whatever the body raises.
        """
        if OUTCOME in self.records:
            return Finished(cast(T, self.records[OUTCOME]))  # as below
        calls = self.calls
        calls.body = task = asyncio.create_task(self._called(body))
        try:
            try:
                await until_done(task, calls.cancel)
                if _has_returned(task) and not calls.suspended:
                    await until_done(calls.rest(), calls.cancel)
            finally:
                await until_done(calls.close(), calls.cancel)
            dead_ends = self._dead_ends(task)
            calls.suspended = calls.suspended or dead_ends
            if self.run.order.is_unsaved and self._is_ending_final(task):
                await self.run.order.save()
            if calls.suspended and not calls.lost:
                await self.run.end_suspended()
            if self.records.stream.entries:
                await self.records.stream.publish()
            return calls.suspended if dead_ends else self._verdict(task)
        finally:
            if not task.cancelled():
                # whoever cancelled the pass is told of the cancellation, and the loop need not
                # complain
                task.exception()
            del task  # avoids a reference cycle: task, exception, this frame
            if (writer := self.run.order.log.stop_saving()) is not None and not writer.done():
                await until_done(writer, calls.cancel)

    @property
    def may_be_outdated(self) -> bool:
        """Whether another version of the body may have got further, and so knows better what a
        cancellation has to undo.
        """
        return self.waits_for_other_code and bool(self.run.unasked)

    def _is_ending_final(self, task: asyncio.Task[T]) -> bool:
        """Says whether a later pass has to end in the same way.

        A retry after any other error may go another way. [RUN-ORDER]
        """
        if self.calls.lost is not None or self.calls.aborted is not None:
            return False
        if self.calls.suspended or _has_returned(task):
            return True
        error = None if task.cancelled() else task.exception()
        return error is not None and all(
            isinstance(leaf, (StepFailed, GiveUp, Cancelled)) for leaf in leaves(error)
        )

    def _dead_ends(self, task: asyncio.Task[T]) -> tuple[Wait, ...]:
        """Returns the calls that make a cancelled body fail.

        It never gets past them, so it is told there. [RUN-CANCEL-FAILED]
        """
        calls = self.calls
        if (
            CANCEL not in self.records
            or CANCELLED in self.records
            or calls.is_told
            or calls.suspended
            or calls.lost
        ):
            return ()
        error = None if task.cancelled() else task.exception()
        names: list[str] = []
        for leaf in () if error is None else leaves(error):
            if isinstance(leaf, StepFailed) and self.run.has_just_failed(leaf.key):
                names.append(leaf.key)
            elif isinstance(leaf, NotParsed) and not self.may_be_outdated:
                names.append(step_of(leaf) or leaf.key)
        return tuple(
            Wait("time", name, None) for name in names if name != INPUT and name in self.run.called
        )

    async def _called(self, body: Callable[[Run[E_contra]], Awaitable[T]]) -> T:
        scope.set(self.calls.mark)
        current.set(self.records.stream)
        begin_body()
        running.set(ref(self.run))
        try:
            answer = body(self.run)
            if not inspect.isawaitable(cast("object", answer)):
                is_generator = inspect.isasyncgen(answer)
                what = (
                    "has a `yield`: a body returns its result"
                    if is_generator
                    else "is a plain function: write `async def`"
                )
                raise Misconfigured(f"the body of workflow {self._workflow!r} {what}")
            value = await answer
        except (SystemExit, GeneratorExit) as left:
            if isinstance(left, GeneratorExit) and scope.get() is not self.calls.mark:
                raise  # the coroutine is thrown away, and its task does not run it
            raise DurableError(
                f"the body of workflow {self._workflow!r} raised {type(left).__name__}({left})"
            ) from left
        if (overlooked := self.calls.overlooked.take()) is not None:
            raise overlooked
        self.calls.returned()
        return value

    def _verdict(self, task: asyncio.Task[T]) -> Finished[T] | tuple[Wait, ...]:
        calls, error = self.calls, None
        try:
            if calls.lost is not None:
                raise Fenced(*calls.lost.args)
            if calls.aborted is not None:
                raise calls.aborted
            has_returned = _has_returned(task)
            if not has_returned and not task.cancelled():
                error = self._failure(task.exception())
            if (
                calls.suspended
                and error is not None
                and all(map(_follows_hidden_suspension, leaves(error)))
            ):
                self.hidden = tuple(sorted(wait.key for wait in calls.suspended))
                return calls.suspended
            if calls.suspended and (error is None or isinstance(error, Cancelled)):
                self.hidden = (
                    tuple(sorted({wait.key for wait in calls.suspended})) if has_returned else ()
                )
                return calls.suspended
            if (error := error or calls.failure()) is not None:
                raise error
            if not has_returned:
                raise DurableError(
                    f"the body of workflow {self._workflow!r} was cancelled, or suspended, by "
                    "itself"
                )
            self.run.refuse_forgotten()
            value: object = task.result()
            if isinstance(value, Again):  # as below
                return Finished(
                    cast(
                        T, Again(self.records.as_stored(INPUT, cast("Again[object]", value).value))
                    )
                )
            if isinstance(ending(stored := self.records.as_stored(OUTCOME, value)), Failed):
                raise DurableError(
                    f"the body of workflow {self._workflow!r} returned a dict with the key "
                    "'cancelled:', which the library keeps for cancelled workflows"
                )
            # only the plain form of a `T`: the reader of the result parses it
            return Finished(cast(T, stored))
        finally:
            del task, error

    def _failure(self, error: BaseException | None) -> BaseException | None:
        """Returns what a body raised without the suspensions that came along, and with no other
        workflow's interruption in it.
        """
        for leaf in () if error is None else leaves(error):
            if isinstance(leaf, Interruption) and getattr(leaf, "workflow", None) != self._workflow:
                failure = DurableError(
                    f"the body of workflow {self._workflow!r} met an interruption of another one: "
                    f"{leaf}"
                )
                failure.__cause__ = leaf
                return failure
            if isinstance(leaf, Fenced):
                return leaf  # the body asked the store itself
        if error is not None and is_group(error):
            error = error.split(Suspended)[1]
            if error is not None and error.split(Cancelled)[1] is None:
                # a `TaskGroup` has wrapped `Cancelled` in an exception group
                return next(leaves(error))
        return None if isinstance(error, Suspended) else error


def _follows_hidden_suspension(error: BaseException) -> bool:
    """Says whether the body itself raised this after it took a suspension for a result, as
    `asyncio.wait` invites it to.

    Not so what a call raised, nor what went wrong while a suspension was passing
    through. [RUN-SUSPEND-NOTED]
    """
    is_own = isinstance(error, GiveUp) or (
        isinstance(error, Exception) and not isinstance(error, DurableError)
    )
    context = () if error.__context__ is None else leaves(error.__context__)
    return (
        is_own and step_of(error) is None and not any(isinstance(one, Suspended) for one in context)
    )


def _has_returned(task: asyncio.Task[T]) -> bool:
    return not task.cancelled() and task.exception() is None
