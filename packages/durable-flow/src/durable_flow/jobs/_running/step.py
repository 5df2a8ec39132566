"""The one step of a job: calls the function, and makes a record of whatever that returns."""

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from types import NoneType
from typing import cast

from durable_core import GiveUp, keys
from durable_core.engines.failures import leaves
from durable_core.engines.values import annotation_of, comparing_with
from durable_core.errors import NotEncodable, NotParsed
from durable_core.parsing import as_declared, parsed
from durable_flow._values.narrowing import check_whole
from durable_flow.jobs._arguments.call import JobCall, late_call
from durable_flow.jobs._arguments.free_form import warn_of_result
from durable_flow.jobs._arguments.signature import FieldsParser
from durable_flow.jobs._arguments.values import as_stored
from durable_flow.jobs._current import staying_current
from durable_flow.jobs._failure import giving_up_for, must_give_up_for
from durable_flow.jobs._running.catching_up import KeyIsBehind
from durable_flow.jobs._running.long_step import path_of, raise_if_interrupted
from durable_flow.jobs._snooze import Snooze
from durable_flow.runtime._interface.records import RESULT_NOT_STORED, why_not_stored
from durable_flow.runtime._interface.steps import (
    Recorder,
    TransactionalStep,
    call_in_loop,
    starts_event_loop,
)
from durable_flow.runtime.events import log
from durable_flow.runtime.history.reasons import JOB_STEP
from durable_flow.workflows._inspection import layers_of

STEP = JOB_STEP
VALUE = "value"
_LARGEST_EXACT = 2**53  # every JSON reader keeps integers below this exact

type Record = dict[str, object]


def needs_no_check(value: object, declared: object) -> bool:
    """Returns whether a return value has its declared type, and comes back from any store."""
    if value is None:
        return declared is None or declared is NoneType or declared is object
    if type(value) is int:
        return declared is int and abs(value) < _LARGEST_EXACT
    return declared is bool and type(value) is bool


def record_of(
    workflow: str,
    value: object,
    parse: FieldsParser,
    check: Callable[[Record], object],
    *,
    free_form: bool = False,
) -> Record:
    """Returns the record of a return value. `check` raises if the store would refuse a record.

    A job that has done its work has finished, also if its result cannot be stored.
    """
    if issubclass(type(value), Snooze):  # `isinstance` would evaluate a lazy object
        raise GiveUp("the job has returned a Snooze: write `raise Snooze(...)`")
    try:
        with comparing_with(value):
            record = parsed(workflow, STEP, parse, _stored(parse, value))
        if record[VALUE] is not None:  # Most jobs return `None`, which needs no check.
            check_whole(workflow, STEP, _declared_result(parse), value, record[VALUE])
            check(cast("Record", as_declared(parse, record)))  # a dict remains a dict
    except (NotEncodable, NotParsed) as refused:
        reason = refused.reason
    except Exception as error:  # the value's own code has raised, such as a property
        reason = f"reading it raised {path_of(type(error))}"
    else:
        if free_form:
            with suppress(Exception):  # a custom `__eq__` may raise
                warn_of_result(workflow, value, record[VALUE])
        return record
    log.warning("%s has finished, but its return value is not stored: %s", workflow, reason)
    return {RESULT_NOT_STORED: reason}


@lru_cache(maxsize=1024)
def _declared_result(parse: FieldsParser) -> object:
    return annotation_of(cast("type", parse), VALUE)  # the parser is a `TypedDict`


def _stored(parse: FieldsParser, value: object) -> object:
    if value is None:
        return {VALUE: None}
    record = cast("Record", as_declared(parse, {VALUE: value}))  # a dict remains a dict
    try:
        return as_stored(record)
    except NotEncodable:
        as_stored(record[VALUE])  # raise again, with a path that starts at the value
        raise


def result_in(record: Record) -> object:
    """Returns the result of the workflow."""
    return record[VALUE] if VALUE in record else {RESULT_NOT_STORED: record[RESULT_NOT_STORED]}


def check_stored(workflow: str, result: object) -> None:
    """Raises `NotEncodable` for the result of a job whose return value could not be stored."""
    if (reason := why_not_stored(result)) is not None:
        raise NotEncodable(reason, workflow, keys.OUTCOME)


def is_async(function: Callable[..., object]) -> bool:
    """Returns whether a function is called in the event loop."""
    has_async_layer = any(map(inspect.iscoroutinefunction, layers_of(function)))
    return has_async_layer and not starts_event_loop(function)


async def fully_awaited(value: object) -> object:
    """Returns the result of a job's function, whose decorators may each return an awaitable."""
    while inspect.isawaitable(value):
        value = await value
    return value


class JobStep:
    """Makes the step function for one pass of a job."""

    def __init__(
        self,
        workflow: str,
        function: Callable[..., object],
        bind: Callable[[], JobCall],
        record: Callable[[object], Record],
    ) -> None:
        self._workflow = workflow
        self._function = function
        self._bind = bind
        self._record = record
        self._is_binding = False

    def bind(self) -> JobCall:
        """Returns the call of one attempt. Raises: `NotParsed`."""
        self._is_binding = True
        call = self._bind()
        self._is_binding = False
        return call

    def step_function(self, *, is_async: bool) -> Callable[[], object]:
        """Returns a step function of the job's kind: the engine runs the kinds differently."""
        # `TransactionalStep` has no `__call__`, so type checkers would rule out the check below.
        function = cast("object", self._function)
        if isinstance(function, TransactionalStep):
            return _InTransaction(function, self)
        return self._call_async if is_async else self._call

    def _call(self) -> Record | Awaitable[Record]:
        try:
            with staying_current():
                value = self._apply()
        except BaseException as error:
            self._give_up_if_final(error)
            raise
        if inspect.isawaitable(value):  # the engine awaits what a plain step function returns
            return self.complete(lambda: value)
        return self._record(value)

    async def _call_async(self) -> Record:
        return await self.complete(partial(call_in_loop, self._apply))

    def _apply(self) -> object:
        call = self.bind()
        return self._function(*call.args, **call.kwargs)

    async def complete(self, work: Callable[[], object]) -> Record:
        """Calls a function, awaits the result, and returns the record."""
        try:
            with staying_current():
                value = await fully_awaited(work())
        except BaseException as error:
            self._give_up_if_final(error)
            raise
        return self._record(value)

    def _give_up_if_final(self, error: BaseException) -> None:
        """Raises `GiveUp` for an error that `retry=` ignores, or the worker would retry the job."""
        if not must_give_up_for(error) or isinstance(error, GeneratorExit):
            return
        if any(isinstance(one, KeyIsBehind) for one in leaves(error)):
            return
        # A deploy may make the arguments fit, so let the worker retry.
        if self._is_binding and isinstance(error, NotParsed):
            return
        raise_if_interrupted(self._workflow, error)
        raise giving_up_for(error) from error


class _InTransaction(TransactionalStep):
    """An `@atomic` or `@transactional` function, whose commit includes the job's record."""

    def __init__(self, function: TransactionalStep, step: JobStep) -> None:
        self.name = function.name
        self.blocks = function.blocks
        self.is_method = False
        self._function = function
        self._step = step

    def __call__(self) -> None:
        self.refuse_call_in_workflow()  # the engine calls `attempt` instead

    async def attempt(
        self, recorder: Recorder, args: Sequence[object], kwargs: Mapping[str, object], /
    ) -> None:
        call = late_call(self._step.bind) if self.blocks else self._step.bind()
        await self._function.attempt(_JobRecorder(recorder, self._step), call.args, call.kwargs)


class _JobRecorder:
    def __init__(self, recorder: Recorder, step: JobStep) -> None:
        self.is_test_double = recorder.is_test_double
        self._recorder = recorder
        self._step = step

    async def record(self, connection: object, work: Callable[[], Awaitable[object]], /) -> None:
        await self._recorder.record(connection, partial(self._step.complete, work))
