"""What every engine checks of a step's function, options, result and exception."""

import inspect
from collections.abc import Coroutine
from types import FunctionType
from typing import cast, get_args, get_origin

from durable_core._again import Again
from durable_core._backoff import Retry, as_policy
from durable_core._failure_report import is_exception_group, leaves
from durable_core._steps.storing import has_json_codec
from durable_core._values.classes import SCALARS, is_sequence, is_set
from durable_core._values.hints import members_of, return_annotation
from durable_core._values.step_functions import (
    MOCK_MARK,
    function_of,
    is_async,
    is_async_def,
    is_mock,
    is_plain_def,
)
from durable_core._values.storable import check_storable
from durable_core.errors import GiveUp, Misconfigured, shortened
from durable_core.parsing import Parser, as_declared, check_parser, returned_by

type Returns = Parser[object] | None


def checked_policy(key: str, retry: object) -> Retry | None:
    """Returns the `retry` of a step, or raises `Misconfigured`."""
    if retry is None or type(retry) is Retry:
        return retry
    if not hasattr(retry, "again_in"):
        raise Misconfigured(
            f"step {key!r} was given retry={shortened(retry)}: write retry=Retry(), or "
            "retry=Retry.forever() for no limit"
        )
    return as_policy(retry)


def exception_types(key: str, given: object) -> tuple[type[Exception], ...]:
    """Returns `failures` as a tuple.

    A list or a set works too; anything else is refused before the step function runs.
    """
    failures = tuple(given) if is_sequence(given) or is_set(given) else (given,)
    try:
        # `isinstance` raises `TypeError` unless its second argument consists of classes.
        isinstance(Exception, cast("tuple[type, ...]", failures))
    except TypeError:
        raise Misconfigured(
            f"step {key!r} was given failures={shortened(given)}: write failures=(Declined,), "
            "with classes"
        ) from None
    return cast("tuple[type[Exception], ...]", failures)


def parser_of(workflow: str, key: str, step_function: object, returns: Returns) -> Parser[object]:
    """Returns the parser for the result of a step.

    Raises: `Misconfigured` for a wrong step function or parser.
    """
    if not is_async_def(step_function):
        _check_function(key, step_function)
    try:
        if returns is not None:
            return check_parser(returns)
        return _declared_by(step_function)
    except Misconfigured as refused:
        raise Misconfigured(f"step {key!r} of workflow {workflow!r}: {refused}") from None


def _declared_by(step_function: object) -> Parser[object]:
    """Like `returned_by`, with its own error for a mock, to which nobody can add an annotation."""
    try:
        return returned_by(step_function)
    except Misconfigured:
        if not hasattr(function_of(step_function), MOCK_MARK):
            raise
    raise Misconfigured(
        "its function is a mock, which declares no result type: run the test with durable-flow, "
        "or name the type in the step with returns="
    )


def check_result_type(checkpointer: object, workflow: str, key: str, parse: object) -> None:
    """Refuses to run a step whose result could not be stored, whatever the value.

        await run.step("load", load)  # a deploy adds a `bytearray` field to its result's class

    A replay does not ask: a record may be older than the field that cannot be stored.
    Test: `test_a_record_from_before_the_field_is_replayed`.

    What a codec of the application's can store is not known, so with such a codec nothing is
    refused. Test: `test_a_codec_may_store_more_than_json`.
    """
    if type(parse) is type and parse in SCALARS:  # a fast path: most steps return a scalar
        return
    try:
        check_storable(parse)
    except Misconfigured as refused:
        if has_json_codec(checkpointer):
            raise Misconfigured(f"step {key!r} of workflow {workflow!r}: {refused}") from None


def _check_function(key: str, step_function: object) -> None:
    """Refuses anything but a function with a name and one result."""
    advice = f"pass the function and its arguments, as in `run.step({key!r}, function, argument)`"
    if inspect.isawaitable(step_function):
        if isinstance(step_function, Coroutine):
            step_function.close()
        raise Misconfigured(f"step {key!r} was given a function that is already called: {advice}")
    if callable(key):
        raise Misconfigured(
            "the first argument of a step is its name: write `run.step('name', function, argument)`"
        )
    if not callable(step_function):
        raise Misconfigured(
            f"step {key!r} was given {type(step_function).__name__}, but needs a function"
        )
    function = function_of(step_function)
    is_step_function = is_plain_def(function) or is_async(step_function) or is_mock(function)
    if is_step_function:
        return
    if getattr(function, "__name__", None) == "<lambda>":
        raise Misconfigured(f"step {key!r} was given a lambda: {advice}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise Misconfigured(
            f"step {key!r} was given a function with a `yield`: a step must return its result, "
            "and can publish progress with `tell`"
        )


def final_member(
    raised: BaseException, failures: tuple[type[Exception], ...] = ()
) -> BaseException | None:
    """Returns the member that represents a group of only `GiveUp` and declared `failures`.

    A `GiveUp` is preferred. Returns `None` for any other exception or group.
    """
    if not is_exception_group(raised) or isinstance(raised, failures):
        return None
    members = list(leaves(raised))
    if not all(isinstance(one, (GiveUp, failures)) for one in members):
        return None
    return next((one for one in members if isinstance(one, GiveUp)), members[0])


def result_as_declared[T](function: object, value: T) -> T:
    """Converts the result of a plain workflow function by its return annotation, for storing."""
    if type(value) in SCALARS or type(function) is not FunctionType:
        return value
    try:
        members = members_of(return_annotation(inspect.unwrap(function)))
    except Exception:  # a plain workflow function need not have a usable annotation
        return value
    result: object = value
    for member in members:
        if not isinstance(result, Again):
            result = as_declared(member, result)
        elif get_origin(member) is Again:
            result = Again(as_declared(get_args(member)[0], cast("Again[object]", result).value))
    return cast("T", result)  # the caller only stores the value
