"""Asks the application's `admit` function about a request. Whatever goes wrong is a refusal."""

import inspect
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request

from durable_core.engines.values import parameter_annotation
from durable_core.parsing import signature_of

type Admit = Callable[[Request], bool | Awaitable[bool]]

_log = logging.getLogger("durable_console")


async def admit_everyone(_request: Request) -> bool:
    """The `admit` of a console whose caller decides on access."""
    return True


def check_may_write(may_write: object) -> None:
    """Raises `TypeError` unless it is a `bool`: the text "false" and any function are truthy."""
    if not isinstance(may_write, bool):
        raise TypeError(
            f"may_write must be True or False, and not a {type(may_write).__name__}: it applies "
            "to everyone who is admitted"
        )


def check_admit(admit: object) -> None:
    """Raises `TypeError` unless the argument is `None`, or a function that needs no FastAPI."""
    if admit is None:
        return
    if not callable(admit):
        raise TypeError(
            "admit must be a function that takes the request and returns True or False, and not "
            f"a {type(admit).__name__}"
        )
    # Such a parameter would get its `Depends(...)` object, or the request. Either is truthy, and
    # could be mistaken for a user or a token.
    if name := next(_parameters_for_fastapi(admit), None):
        raise TypeError(
            "admit gets only the request, and FastAPI does not fill in its parameter "
            f"{name!r}: read that from the request, or call the dependency yourself"
        )


def _parameters_for_fastapi(function: Callable[..., object]) -> Iterator[str]:
    """Yields the parameters that have `Depends`, `Header` or the like."""
    try:
        parameters = signature_of(function).parameters
    except ValueError:  # a built-in function has no signature
        return
    for name, parameter in parameters.items():
        annotation: object = parameter.annotation
        with suppress(Exception):  # there may be none, or its name may be unknown
            annotation = parameter_annotation(inspect.unwrap(function), name)
        markers = parameter.default, *getattr(annotation, "__metadata__", ())
        is_marked = any(type(marker).__module__ == "fastapi.params" for marker in markers)
        if is_marked or (isinstance(annotation, str) and "Depends(" in annotation):
            yield name


async def is_admitted(admit: Admit, request: Request) -> bool:
    """Calls `admit`, in a thread if it is synchronous. Raises: its `HTTPException`."""
    try:
        if inspect.iscoroutinefunction(admit):
            answer: object = admit(request)
        else:
            answer = await run_in_threadpool(admit, request)
        return is_yes(await answer if inspect.isawaitable(answer) else answer)
    except HTTPException:
        raise
    except Exception:
        log_failure()
        return False


def is_yes(answer: object) -> bool:
    """Only `True` admits: a redirect to the login page, or an anonymous user, is truthy too."""
    if answer and answer is not True:
        _log.error(
            "the console has refused a request: admit must return True or False, and not a %s",
            type(answer).__name__,
        )
    return answer is True


def log_failure() -> None:
    """Logs the exception that is being handled."""
    _log.exception("the console has refused a request, because admit has raised an exception")
