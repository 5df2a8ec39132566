"""Accepts the first release's form of a step, `run.step(key, function, parser, *args)`.

It has to tell the parser from an argument that is a function.
"""

import inspect
import re
import sys
from collections.abc import Callable
from functools import lru_cache
from types import FunctionType
from typing import TypeVar, cast

from durable_core._compat.parsers import is_former_parser
from durable_core._log import is_first, log
from durable_core._values.mocks import is_mock
from durable_core.backend.deprecation import warn
from durable_core.errors import Misconfigured
from durable_core.parsing import Parser, check_parser, function_of, returned_by, signature_of

Arguments = TypeVar("Arguments", bound=tuple[object, ...])

_ANY_NUMBER = range(sys.maxsize)
# an annotation may be text that cannot be evaluated
_TAKES_CALLABLE = re.compile(r"\b(Callable|Parser|[tT]ype)\b")


def take_parser(step_function: object, args: Arguments) -> tuple[Parser[object] | None, Arguments]:
    """Returns the parser of a step without `returns`, if its first argument is one, and the
    arguments of the step function.
    """
    if not is_former_parser(args[0]) and not _is_meant_as_parser(step_function, args):
        return None, args
    warn(
        "a parser as the third argument of run.step",
        "the return annotation of the function, or returns=",
    )
    return cast("Parser[object]", args[0]), cast("Arguments", args[1:])


def _is_meant_as_parser(step_function: object, args: tuple[object, ...]) -> bool:
    """Returns whether the call is valid only with a parser in front of the arguments."""
    if is_mock(args[0]):  # it is callable, whatever it stands for
        return False
    if type(step_function) is FunctionType:
        counts = _counts_of_function(step_function)
    else:
        counts = _counts(step_function)
    if len(args) - 1 not in counts or not _is_accepted(check_parser, args[0]):
        return False
    if len(args) not in counts or not _is_accepted(returned_by, step_function):
        return True
    _log_ambiguity(step_function, args[0])
    return False


def _is_accepted(check: Callable[[object], object], given: object) -> bool:
    try:
        check(given)
    except Misconfigured:
        return False
    return True


def _signature_of(step_function: object) -> inspect.Signature:
    """Returns the signature of a step function.

    A decorator that takes any number of arguments passes them on.
    """
    try:
        own = signature_of(cast("Callable[..., object]", step_function), follow_wrapped=False)
        return (
            own
            if _counts_in(own) != _ANY_NUMBER
            else signature_of(cast("Callable[..., object]", step_function))
        )
    except (TypeError, ValueError):  # it has no signature, or is no function: the step says so
        return inspect.Signature([inspect.Parameter("args", inspect.Parameter.VAR_POSITIONAL)])


def _counts(step_function: object) -> range:
    """Returns how many positional arguments a step function takes."""
    return _counts_in(_signature_of(step_function))


# not for a method or a partial, which would be kept with all it holds
_counts_of_function = lru_cache(maxsize=1024)(_counts)


def _counts_in(signature: inspect.Signature) -> range:
    parameters = signature.parameters.values()
    positional = [
        one for one in parameters if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)
    ]
    required = sum(one.default is one.empty for one in positional)
    takes_more = any(one.kind is one.VAR_POSITIONAL for one in parameters)
    return range(required, sys.maxsize if takes_more else len(positional) + 1)


def _log_ambiguity(step_function: object, argument: object) -> None:
    """Logs, once for each function, an argument that fits both forms, if the function does not seem
    to expect it.
    """
    function = function_of(step_function)
    name = str(getattr(function, "__qualname__", type(function).__qualname__))
    if not is_first("parser or argument", name):
        return
    first = next(iter(_signature_of(step_function).parameters.values()))
    is_annotated = first.annotation is not first.empty
    is_expected = (
        _TAKES_CALLABLE.search(str(first.annotation))
        if is_annotated
        else not isinstance(argument, type)
    )
    if not is_expected:
        log.warning(
            "a step passes %r to %s as an argument. If that is meant as the parser of the result, "
            "write returns= instead",
            argument,
            name,
        )
