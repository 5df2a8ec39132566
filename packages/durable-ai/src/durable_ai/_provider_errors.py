"""Classifies the errors of model providers for the worker: whether to retry, and when.

The exception keeps its type, so that fallbacks, retry policies and `except` clauses work as they do
outside a workflow.
"""

import math
import time
import traceback
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from email.utils import mktime_tz, parsedate_tz
from http import HTTPStatus
from typing import Any, cast  # noqa: TID251 # each provider has its own exceptions

from durable_ai._classes import package_of

_WORTH_A_RETRY = frozenset(
    {HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.CONFLICT, HTTPStatus.TOO_MANY_REQUESTS}
)

# The packages whose errors come from a provider wherever they are raised. Others, such as httpx,
# also reach the application's own services, where a 404 may be transient.
_PROVIDERS = (
    *(
        "openai",
        "anthropic",
        "mistralai",
        "cohere",
        "groq",
        "ollama",
        "litellm",
        "together",
        "fireworks",
    ),
    *("cerebras", "huggingface_hub", "any_llm", "pydantic_ai"),
)
_CALLS_A_MODEL = "langchain_core.language_models"


@contextmanager
def classified(*, from_model: bool = False) -> Generator[None]:
    """Marks a provider's error as retryable or not, as it propagates.

    A 4xx status is not retried, except 408, 409 and 429, or if `x-should-retry` asks for it.
    `Retry-After` delays the retry.

    Args:
        from_model: Whether the block only calls a model, so that every HTTP error in it is the
            provider's.
    """
    try:
        yield
    except Exception as error:
        _classify(error, from_model)
        raise


def _classify(error: BaseException, from_model: bool) -> None:
    if isinstance(error, BaseExceptionGroup):
        for member in cast("BaseExceptionGroup[BaseException]", error).exceptions:
            _classify(member, from_model)
        return
    causes = list(_causes(error))
    from_provider = from_model or any(map(_is_of_provider, causes))
    statuses = [status for status in map(_status_of, causes) if status is not None]
    if (
        from_provider
        and statuses
        and 400 <= statuses[0] < 500
        and statuses[0] not in _WORTH_A_RETRY
        and not any(_headers_of(one).get("x-should-retry") == "true" for one in causes)
    ):
        vars(error)["durable_final"] = True
    delays = [delay for delay in map(_retry_after, causes) if delay is not None]
    if delays and getattr(error, "retry_after", None) is None:
        with suppress(AttributeError):  # `retry_after` may be a read-only property
            setattr(error, "retry_after", delays[0])  # noqa: B010 - exceptions declare no such attribute


def _causes(error: BaseException) -> Iterator[BaseException]:
    """Yields the exception and those that it was raised from: frameworks wrap the errors of tools
    and clients.
    """
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        yield cause
        cause = cause.__cause__


def _is_of_provider(error: BaseException) -> bool:
    if any(
        package_of(kind) in _PROVIDERS or kind.__module__.startswith("google.genai")
        for kind in type(error).__mro__
    ):
        return True
    modules = (
        str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__)
    )
    return any(module.startswith(_CALLS_A_MODEL) for module in modules)


def _status_of(error: BaseException) -> int | None:
    response = getattr(error, "response", None)
    places = [(error, "status_code"), (response, "status_code"), (error, "status"), (error, "code")]
    statuses = [getattr(holder, name, None) for holder, name in places]
    statuses.append(_botocore_metadata(response).get("HTTPStatusCode"))
    return next(
        (status for status in statuses if isinstance(status, int) and 400 <= status < 600), None
    )


def _headers_of(error: BaseException) -> dict[str, str]:
    """Returns the headers of the response, with their names in lower case."""
    response = getattr(error, "response", None)
    given: Any = getattr(response, "headers", None) or getattr(error, "headers", None)
    given = given or _botocore_metadata(response).get("HTTPHeaders")
    if not hasattr(given, "items"):
        return {}
    return {str(name).lower(): str(value) for name, value in given.items()}


def _retry_after(error: BaseException) -> float | None:
    """Returns how many seconds the server asked the client to wait."""
    headers = _headers_of(error)
    if (milliseconds := _positive(headers.get("retry-after-ms", ""))) is not None:
        return milliseconds / 1000
    asked = headers.get("retry-after", "")
    with suppress(ValueError, OverflowError):  # a date out of range
        if (moment := parsedate_tz(asked)) is not None:
            return _positive(mktime_tz(moment) - time.time())  # noqa: TID251 - the server's date is on no store's clock
    return _positive(asked)


def _positive(given: str | float) -> float | None:
    try:
        number = float(given)
    except ValueError:
        return None
    return number if 0 < number < math.inf else None


def _botocore_metadata(response: object) -> dict[str, Any]:
    return (
        cast("dict[str, Any]", response).get("ResponseMetadata", {})
        if isinstance(response, dict)
        else {}
    )
