"""Checks the function and the options of a step, and finds the parser of the result."""

from collections.abc import Collection
from datetime import timedelta
from typing import TypedDict, cast

from durable_core import Retry
from durable_core.engines.steps import checked_policy, exception_types, parser_of
from durable_core.errors import Misconfigured, shortened
from durable_core.keys import check_duration
from durable_core.parsing import Parser
from durable_flow.runtime._values.mocks import parser_of_mock
from durable_flow.runtime._values.wait_types import split_type, type_stored
from durable_flow.runtime.hooks.gate import Limiting

_LONGEST_TYPE = 1_000  # the most characters of a result type, which each attempt stores

# The `returns=` of a step. With `None`, the step function's return annotation is used.
type Returns = Parser[object] | None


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
    """Returns the `failures` of options that have been through `check_options`."""
    # The cast holds because `check_options` has turned the value into a tuple.
    return cast("tuple[type[Exception], ...]", options.get("failures", ()))


def check_options(key: str, options: Options) -> None:
    """Refuses options that are unknown, invalid, or exclude each other.

    It also turns `failures` into a tuple.
    """
    retry = options.get("retry")
    if len(options) > 1 or retry is None:
        _check_other_options(key, options)
    if retry is not None:
        options["retry"] = checked_policy(key, retry)


def _check_other_options(key: str, options: Options) -> None:
    """Checks everything but the value of `retry`. A step with only `retry` skips this."""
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
    options["failures"] = exception_types(key, options.get("failures") or ())
    for what in "within", "timeout":
        if (duration := options.get(what)) is not None:
            check_duration(duration, what)  # type: ignore[arg-type]  # also refuses other types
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


def describe_result_type(parse: object) -> str:
    """Returns the result type to store in a step's start marker, or "".

    Only `durable supply` reads it.
    """
    try:
        described = type_stored(parse)
    except Exception:  # for example, an enum has a member that JSON cannot hold
        return ""
    if len(described) > _LONGEST_TYPE:
        described, _ = split_type(described)  # drop the description of the fields
    return described if len(described) <= _LONGEST_TYPE else ""


def parser_of_step(workflow: str, key: str, function: object, returns: Returns) -> Parser[object]:
    """Like `parser_of`, but also accepts a mock, which declares no type. [RUN-VALUE-MOCK]"""
    parse = parser_of_mock(function) if returns is None else returns
    return parser_of(workflow, key, function, parse)
