"""One attempt of a step: `Step._run` checks the claim, runs the effect, and records its result."""

import asyncio
import functools
import inspect
import sys
import time
import types
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext
from datetime import timedelta
from typing import Generic, TypeAlias, TypedDict, cast

from durable_core._backoff import Retry
from durable_core._engine.branches import scope
from durable_core._engine.introspection import until_done
from durable_core._engine.quiet import context_for_effect
from durable_core._engine.records import Records
from durable_core._engine.suspension import Call, Calls
from durable_core._engine.threads import ReturnedLate, is_blocking, slots
from durable_core._failure_report import log, message_of
from durable_core._values.classes import is_sequence, is_set
from durable_core._values.results import record_result
from durable_core.contract import E_contra, Recorded
from durable_core.errors import (
    DurableError,
    Interruption,
    Misconfigured,
    OutcomeUnknown,
    StepFailed,
    shortened,
)
from durable_core.keys import FAILED, START, check_duration
from durable_core.limiting import Limiting
from durable_core.parsing import Parser, check_parser, function_of, returned_by

# without one, the annotation of the effect says what it returns
Returns: TypeAlias = Parser[object] | None

_STOPPING = 1.0  # seconds that an async effect gets to end after its timeout, before that is logged


class Options(TypedDict, total=False):
    """How a step runs its effect: see `Run.step`."""

    within: timedelta | None
    """How long the effect may take. The claim covers it before the effect runs."""
    timeout: timedelta | None
    """When to end the effect."""
    at_most_once: bool
    """Whether the effect must not run again when nobody knows how it ended."""
    failures: tuple[type[Exception], ...]
    """The exceptions that are a result: they are recorded, and the effect does not run again."""
    retry: Retry | None
    """How often to try the effect, and when."""
    limit: Limiting | None
    """How many effects run at once, or begin in a minute, over all processes: a
    `durable_flow.limit.Limit`.
    """


class EachOptions(Options, total=False):
    """How `Run.each` runs its steps."""

    at_once: int
    """How many effects run at the same time: 10 unless you say another number."""


def check_options(key: str, options: Options) -> None:
    """Refuses unknown options, options that exclude each other, wrong types and invalid
    durations.
    """
    if unknown := options.keys() - Options.__annotations__.keys():
        name = sorted(unknown)[0]
        raise TypeError(
            f"step {key!r} was given {name!r}, which is no option of a step: if it is for the "
            f"function, write `run.step({key!r}, functools.partial(function, {name}=...))`"
        )
    retry, limit = options.get("retry"), options.get("limit")
    if retry is not None and not hasattr(retry, "again_in"):
        raise Misconfigured(
            f"step {key!r} was given retry={shortened(retry)}: write retry=Retry(attempts=5)"
        )
    if limit is not None and not hasattr(limit, "entrance"):
        raise Misconfigured(
            f"step {key!r} has limit={shortened(limit)}: write "
            'limit=durable_flow.limit.Limit("name", at_once=5)'
        )
    options["failures"] = _exception_types(key, options.get("failures") or ())
    for what in "within", "timeout":
        if (duration := options.get(what)) is not None:
            check_duration(cast("timedelta", duration), what)  # which refuses anything else
    if options.get("at_most_once") and retry is not None:
        raise Misconfigured(
            f"step {key!r} is to run at most once, and has a `retry`: leave one of them out"
        )


def _exception_types(key: str, given: object) -> tuple[type[Exception], ...]:
    """Returns `failures` as a tuple.

    A list or a set works too; anything else is refused before the effect runs.
    """
    failures = tuple(given) if is_sequence(given) or is_set(given) else (given,)
    try:
        # which raises for what it cannot take
        isinstance(Exception, cast("tuple[type, ...]", failures))
    except TypeError:
        raise Misconfigured(
            f"step {key!r} was given failures={shortened(given)}: write failures=(Declined,), "
            "with classes"
        ) from None
    return cast("tuple[type[Exception], ...]", failures)


class Step(Generic[E_contra]):
    """Runs an effect, then records what came of it.

    Clauses: [RUN-STEP-KEPT] [RUN-STEP-FAILURES] [RUN-STEP-TIMEOUT] [RUN-STEP-EXIT]

    Both happen in a task of their own. Why not in the body's: the record has to outlive a
    cancellation of the step, and what an effect does to its context variables must not reach the
    body, which would see it on the first pass only.
    """

    def __init__(
        self,
        calls: Calls,
        call: Call,
        records: Records[E_contra],
        effect: Callable[[], Awaitable[object]],
        options: Options,
        parse: Parser[object],
    ) -> None:
        self._calls, self._call, self._records, self._effect, self._options = (
            calls,
            call,
            records,
            effect,
            options,
        )
        self._workflow, self._key = records.claim.holder.workflow, call.key
        self._parse = parse
        self._task: asyncio.Task[object] | None = None
        self._blocks = is_blocking(function_of(effect))
        # it belongs to another step, which has begun
        self._is_nested = call.made_in is not calls.mark
        self._has_returned = self._is_late = self._is_cancelled = False

    def __repr__(self) -> str:
        return f"step {self._key!r} of workflow {self._workflow!r}"

    async def done(self) -> Recorded:
        """Returns what is recorded; raises what the effect raised, `StepFailed`, or
        `OutcomeUnknown`.
        """
        order = self._calls.order
        # the next call need not wait for it
        context = context_for_effect() if order is not None and order.is_moving else None
        work = self._run_in_slot() if self._blocks else self._run()
        task = self._task = _start_task(work, loop=self._call.task.get_loop(), context=context)
        try:
            try:
                await until_done(task, functools.partial(self._cancel, task))
            except asyncio.CancelledError:
                if task.cancelled() or not isinstance(task.exception(), Interruption):
                    raise  # otherwise the claim was lost, and that error is more important
            return task.result()
        finally:
            self._task = None
            del task  # avoids a reference cycle: task, exception, this frame

    def _cancel(self, task: asyncio.Task[Recorded]) -> None:
        """Cancels the effect, unless `Calls.spares` it.

        The write of its result is never cancelled.
        """
        self._is_cancelled = True
        if self._calls.order is not None:
            self._calls.order.interrupt(self._key)
        if self._calls.spares(self._call):
            self._call.spared = task.cancel
        elif not self._has_returned:
            task.cancel()

    async def _run_in_slot(self) -> Recorded:
        """Waits for a free thread before the step begins: until then it can be left to another
        worker.

        Clauses: [RUN-WORK-THREADS]
        """
        async with slots.get() or nullcontext():
            return await self._run()

    async def _run(self) -> Recorded:
        records = self._records
        await self._begin()
        began, timeout = records.claim.monotonic(), self._options.get("timeout")
        really_began = time.monotonic()  # a test may move the clock of the claim
        if records.observer is not None:
            records.tell("StepBegan", self._key)
        timer = (
            None
            if timeout is None
            else self._call.task.get_loop().call_later(timeout.total_seconds(), self._expire)
        )
        try:
            value = await self._effect()
        except BaseException as raised:
            if not (
                isinstance(raised, ReturnedLate) and raised.effect is function_of(self._effect)
            ):
                records.tell("StepRaised", self._key, type(raised).__name__)
                return await self._fail(raised, began)
            value = raised.value
        finally:
            self._has_returned = True
            if timer is not None:
                timer.cancel()
        if records.claim.gate is not None:
            records.claim.gate.note(really_began)
        if self._calls.order is not None:
            self._calls.order.writes(self._key)
        return await record_result(
            records, self._key, value, self._parse, records.claim.since(began)
        )

    def _expire(self) -> None:
        if self._task is not None and not self._task.cancelling():
            self._is_late = True
            self._task.cancel()
            if self._blocks:
                self._report_overrun()
            else:
                self._task.get_loop().call_later(_STOPPING, self._report_overrun)

    def _report_overrun(self) -> None:
        """Logs a step that its timeout cannot stop. [RUN-WORK-THREADS]"""
        if not self._has_returned:
            said = (
                "%s: step %r has passed its timeout of %s and cannot be stopped: the worker waits "
                "for it. %s"
            )
            advice = "Give the blocking call a timeout of its own"
            log.warning(said, self._workflow, self._key, self._options.get("timeout"), advice)

    async def _begin(self) -> None:
        """Checks that the effect may run now.

        No other task runs between the last check and the effect.
        """
        records, within = self._records, self._options.get("within")
        self._calls.refuse()
        if START + self._key in records:
            raise OutcomeUnknown(self._workflow, self._key)
        if self._calls.order is not None and self._calls.order.delays_effects:
            await self._calls.order.admit()
        await records.claim.ready(records.checkpointer, self._key, within)
        gate = records.claim.gate
        if gate is not None and not self._is_nested and not gate.admits(within):
            await gate.stop()
        if self._options.get("at_most_once"):
            self._calls.refuse()
            self._call.once = True  # from now on a cancellation lets it go on to its end
            if not (await records.record(START + self._key, records.claim.holder.token)).first:
                raise OutcomeUnknown(self._workflow, self._key)
            await records.claim.ready(records.checkpointer, self._key, within)
        if not self._calls.spares(self._call):
            self._calls.refuse()
        self._call.effect = True

    async def _fail(self, raised: BaseException, began: float) -> Recorded:
        """Records that the effect failed, and raises what the step raises.

        If another attempt follows, returns the record.
        """
        error, key, records, retry = (
            self._failure(raised),
            self._key,
            self._records,
            self._options.get("retry"),
        )
        try:
            if isinstance(error, self._options.get("failures", ())):
                self._has_returned = True
                failure = {"kind": type(error).__name__, "message": message_of(error)}
                recorded = await records.record(FAILED + key, failure, records.claim.since(began))
            elif (
                retry is not None
                and isinstance(error, Exception)
                and not isinstance(error, DurableError)
            ):
                self._has_returned = True
                recorded = await records.record_attempt(
                    key, retry, error, message_of(error), records.claim.since(began)
                )
            elif error is raised:
                raise error
            else:
                raise error from raised
            if records.failure_of(key) is not None:
                raise failed(self._workflow, key, recorded.value) from error
            return recorded
        finally:
            del raised, error  # avoids a reference cycle through their tracebacks

    def _failure(self, raised: BaseException) -> BaseException:
        """Returns what an exception of the effect means for the step. [RUN-STEP-EXIT]"""
        match raised:
            case Exception():
                error = raised
            case asyncio.CancelledError() if self._is_late:
                error = TimeoutError(f"{self!r} took longer than {self._options.get('timeout')}")
            case asyncio.CancelledError() if not self._is_cancelled:
                error = DurableError(
                    f"the effect of {self!r} was cancelled, and not by this library"
                )
            case GeneratorExit() if scope.get() != self._key:
                # the coroutine is thrown away, and its task does not run it
                return raised
            case SystemExit() | GeneratorExit():
                error = DurableError(f"{self!r} raised {type(raised).__name__}({raised})")
            case Interruption() if getattr(raised, "workflow", None) != self._workflow:
                error = DurableError(
                    f"{self!r} met an interruption of another workflow: {type(raised).__name__}: "
                    f"{raised}"
                )
            case _:
                return raised
        is_unknown = self._call.once and not isinstance(error, self._options.get("failures", ()))
        return OutcomeUnknown(self._workflow, self._key) if is_unknown else error


def failed(workflow: str, key: str, stored: object) -> StepFailed:
    """Returns the `StepFailed` for a recorded failure."""
    match stored:
        case {"kind": str(kind), "message": str(message)}:
            return StepFailed(workflow, key, kind, message)
        case _:
            return StepFailed(workflow, key, "unknown", repr(stored))


def parser_of(workflow: str, key: str, effect: object, returns: Returns) -> Parser[object]:
    """Returns the parser for the result of a step.

    Raises: `Misconfigured` for a wrong effect or parser.
    """
    if (
        type(effect) is not types.FunctionType
        or not effect.__code__.co_flags & inspect.CO_COROUTINE
    ):
        _refuse_effect(key, effect)
    try:
        return returned_by(effect) if returns is None else check_parser(returns)
    except Misconfigured as refused:
        raise Misconfigured(f"step {key!r} of workflow {workflow!r}: {refused}") from None


def _refuse_effect(key: str, effect: object) -> None:
    """Refuses an effect that is not an async function, such as a coroutine or a plain function."""
    advice = f"pass the function and its arguments, as in `run.step({key!r}, function, argument)`"
    if inspect.isawaitable(effect):
        if isinstance(effect, Coroutine):
            effect.close()
        raise Misconfigured(f"step {key!r} was given a function that is already called: {advice}")
    if callable(key):
        raise Misconfigured(
            "a step has a name, which comes first: write `run.step('name', function, argument)`"
        )
    if not callable(effect):
        raise Misconfigured(
            f"step {key!r} was given {type(effect).__name__}, and an effect is an async function"
        )
    function = function_of(effect)
    # A decorator may wrap a plain function in an async one, as in_thread does, or the other way
    # round.
    if inspect.isroutine(function) and not any(
        map(inspect.iscoroutinefunction, (function, inspect.unwrap(function)))
    ):
        instead = (
            "write `async def`, or pass in_thread(function) if it blocks; instead of a lambda "
            f"{advice}"
        )
        raise Misconfigured(f"step {key!r} was given a plain function: {instead}")


# Not through the loop's task factory, which costs more. An eager task runs to its first real wait
# at once.
if sys.version_info >= (3, 12):
    _start_task = functools.partial(asyncio.Task, eager_start=True)
else:
    _start_task = asyncio.Task
