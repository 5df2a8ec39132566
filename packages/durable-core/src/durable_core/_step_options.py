"""Checks the function and the options of a step, and finds the parser of the result."""

import inspect
from collections.abc import Collection, Coroutine
from datetime import timedelta
from typing import TypeAlias, TypedDict, cast

from durable_core._backoff import Retry, as_policy
from durable_core._operations.store_calls import has_json_codec
from durable_core._values.classes import SCALARS, is_sequence, is_set
from durable_core._values.mocks import is_mock, parser_of_mock
from durable_core._values.step_functions import function_of, is_async, is_async_def, is_plain_def
from durable_core._values.storable import check_storable
from durable_core._values.wait_types import split_type, type_stored
from durable_core.errors import Misconfigured, shortened
from durable_core.hooks.gate import Limiting
from durable_core.keys import check_duration
from durable_core.parsing import Parser, check_parser, returned_by

_LONGEST_TYPE = 1_000  # characters, which each attempt stores

# without one, the step function's return annotation is used
Returns: TypeAlias = Parser[object] | None


class Options(TypedDict, total=False):
    """The options of a step: see `Run.step`."""

    within: timedelta | None
    """The step gets at least this long before it counts as stuck, and may be repeated."""
    timeout: timedelta | None
    """When to cancel an attempt. Without `within`, a worker lets the attempt run that long."""
    at_most_once: bool
    """Whether the step must not run again when the outcome is unknown."""
    cancellable: bool
    """Whether the step is stopped when the workflow is cancelled."""
    failures: type[Exception] | Collection[type[Exception]]
    """The exceptions that are a result: each is recorded, and the step does not run again."""
    retry: Retry | None
    """The maximum number of attempts, and the backoff between attempts."""
    limit: Limiting | None
    """A concurrency or rate limit over all processes: a `durable_flow.limit.Limit`."""


class EachOptions(Options, total=False):
    """How `Run.each` runs its steps."""

    at_once: int
    """The maximum number of concurrent steps, 10 by default."""


def counts_lost(options: Options) -> bool:
    """Returns whether a step has `Retry(count_lost=True)`. Its policy may be of another class."""
    return bool(options) and getattr(options.get("retry"), "count_lost", False) is True


def failures_of(options: Options) -> tuple[type[Exception], ...]:
    """Returns the `failures` of options that are checked."""
    return cast("tuple[type[Exception], ...]", options.get("failures", ()))  # see `check_options`


def check_options(key: str, options: Options) -> None:
    """Refuses options that are unknown, invalid, or exclude each other.

    It also turns `failures` into a tuple.
    """
    retry = options.get("retry")
    if len(options) > 1 or retry is None:
        _check_other_options(key, options)
    if retry is not None and not hasattr(retry, "again_in"):
        raise Misconfigured(
            f"step {key!r} was given retry={shortened(retry)}: write retry=Retry(), or "
            "retry=Retry.forever() for no limit"
        )
    if callable(retry):
        options["retry"] = as_policy(retry)  # type: ignore[unreachable]  # a class


def _check_other_options(key: str, options: Options) -> None:
    """Checks all but the value of `retry`, which is the only option of most steps that have one."""
    if unknown := options.keys() - Options.__annotations__.keys():
        name = sorted(unknown)[0]
        raise TypeError(
            f"step {key!r} was given {name!r}, which is no option of a step. The options are "
            f"{', '.join(sorted([*Options.__annotations__, 'returns']))}. If it is for the "
            f"function, write `run.step({key!r}, functools.partial(function, {name}=...))`"
        )
    limit = options.get("limit")
    if limit is not None and not hasattr(limit, "entrance"):
        raise Misconfigured(
            f"step {key!r} has limit={shortened(limit)}: write "
            'limit=durable_flow.limit.Limit("name", at_once=5)'
        )
    options["failures"] = _exception_types(key, options.get("failures") or ())
    for what in "within", "timeout":
        if (duration := options.get(what)) is not None:
            check_duration(cast("timedelta", duration), what)  # which refuses anything else
    if type(cancellable := options.get("cancellable", False)) is not bool:
        raise TypeError(f"step {key!r} was given cancellable={shortened(cancellable)}: write True")
    if options.get("at_most_once") and cancellable:
        raise Misconfigured(
            f"step {key!r} is to run at most once, and is cancellable: its outcome would be "
            "unknown. Remove one of the two options"
        )
    if options.get("at_most_once") and options.get("retry") is not None:
        raise Misconfigured(
            f"step {key!r} is to run at most once, and has a `retry`: remove one of the two options"
        )


def _exception_types(key: str, given: object) -> tuple[type[Exception], ...]:
    """Returns `failures` as a tuple.

    A list or a set works too; anything else is refused before the step function runs.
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


def parser_of(workflow: str, key: str, step_function: object, returns: Returns) -> Parser[object]:
    """Returns the parser for the result of a step.

    Raises: `Misconfigured` for a wrong step function or parser.
    """
    if not is_async_def(step_function):
        _check_function(key, step_function)
    try:
        if returns is not None:
            return check_parser(returns)
        return parser_of_mock(step_function) or returned_by(step_function)
    except Misconfigured as refused:
        raise Misconfigured(f"step {key!r} of workflow {workflow!r}: {refused}") from None


def check_result_type(checkpointer: object, workflow: str, key: str, parse: object) -> None:
    """Refuses to run a step whose result could not be stored, whatever the value.

        await run.step("load", load)  # a deploy adds a `bytearray` field to its result's class

    A replay does not ask: a record may be older than the field that cannot be stored.
    Test: `test_a_record_from_before_the_field_is_replayed`.

    What a codec of the application's can store is not known, so with such a codec nothing is
    refused. Test: `test_a_codec_may_store_more_than_json`.
    """
    if type(parse) is type and parse in SCALARS:  # as for most steps
        return
    try:
        check_storable(parse)
    except Misconfigured as refused:
        if has_json_codec(checkpointer):
            raise Misconfigured(f"step {key!r} of workflow {workflow!r}: {refused}") from None


def describe_result_type(parse: object) -> str:
    """Returns the type for the marker of a step, or "". Only `durable supply` reads it."""
    try:
        described = type_stored(parse)
    except Exception:  # as for an enum with one member that JSON cannot hold
        return ""
    if len(described) > _LONGEST_TYPE:
        described, _ = split_type(described)  # without the fields
    return described if len(described) <= _LONGEST_TYPE else ""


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
