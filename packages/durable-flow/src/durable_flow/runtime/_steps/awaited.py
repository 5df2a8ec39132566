"""Wraps the methods of `Run`, so that a call that is never awaited is noticed. [RUN-AWAIT]"""

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Protocol, cast

from durable_core.codec import as_name
from durable_core.engines.steps import NotAwaited, Unawaited


class _Run(Protocol):
    _not_awaited: NotAwaited


def must_be_awaited[Method: Callable[..., Coroutine[object, object, object]]](
    method: Method,
) -> Method:
    """Makes a method of `Run` return an `Unawaited`."""

    @wraps(method)
    def call(run: _Run, *args: object, **options: object) -> object:
        key = args[0] if args else options.get("key")
        # A subclass of `str` is accepted as a name. [RUN-VALUE-SUBCLASS]
        if type(key) is not str and isinstance(key, str):
            key = as_name(key)
            if args:
                args = (key, *args[1:])
            else:
                options["key"] = key
        return Unawaited(run._not_awaited, key, method(run, *args, **options))  # pyright: ignore[reportPrivateUsage]

    return cast("Method", call)  # the wrapper has the method's signature
