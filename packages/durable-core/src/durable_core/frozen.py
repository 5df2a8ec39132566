"""Lets an exception that refuses assignments, such as a frozen dataclass, pass unchanged.

`contextlib` assigns to the exceptions that pass through its generators and exit stacks, and so
replaces a frozen one with a `FrozenInstanceError`. Around an application's code, use this module's
`contextmanager`, and put `Transparent` around a manager that may be built on `contextlib`.
"""

import contextlib
from collections.abc import Callable, Generator
from functools import partial, wraps
from itertools import pairwise
from traceback import walk_tb
from types import TracebackType


def add_note(error: BaseException, note: str) -> None:
    """Works like `error.add_note`, which would fail to assign the list of notes."""
    if not hasattr(error, "__notes__"):
        vars(error)["__notes__"] = []
    error.add_note(note)


def _frozen_behind(raised: Exception) -> BaseException | None:
    """Returns the frozen exception, if `raised` comes from `contextlib` assigning to it."""
    frozen = raised.__context__
    setter = getattr(type(frozen).__setattr__, "__code__", None)
    frames = (frame for frame, _ in walk_tb(raised.__traceback__))
    for caller, called in pairwise(frames):
        if called.f_code is setter and caller.f_globals.get("__name__") == "contextlib":
            return frozen
    return None


def _pass_on(
    frozen: BaseException, error: BaseException | None, trace: TracebackType | None
) -> bool:
    """Ends an `__exit__` so that `frozen` propagates. `error` and `trace` are its arguments."""
    if frozen is not error:
        raise frozen
    frozen.with_traceback(trace)
    return False


class Transparent[T]:
    """Acts as the given context manager, but does not replace a frozen exception."""

    def __init__(self, manager: contextlib.AbstractContextManager[T]) -> None:
        self._manager = manager

    def __enter__(self) -> T:
        return self._manager.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
        /,
    ) -> bool | None:
        try:
            return self._manager.__exit__(kind, error, trace)
        except Exception as raised:
            if (frozen := _frozen_behind(raised)) is None:
                raise
        return _pass_on(frozen, error, trace)


class AsyncTransparent[T]:
    """Works like `Transparent`, for `async with`."""

    def __init__(self, manager: contextlib.AbstractAsyncContextManager[T]) -> None:
        self._manager = manager

    async def __aenter__(self) -> T:
        return await self._manager.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
        /,
    ) -> bool | None:
        try:
            return await self._manager.__aexit__(kind, error, trace)
        except Exception as raised:
            if (frozen := _frozen_behind(raised)) is None:
                raise
        return _pass_on(frozen, error, trace)


class Decorating[T](Transparent[T]):
    """Also decorates a function, as in `@eager()`. Each call gets a new manager."""

    def __init__(self, make: Callable[[], contextlib.AbstractContextManager[T]]) -> None:
        self._manager = make()
        self._make = make

    def __call__[**P, R](self, function: Callable[P, R]) -> Callable[P, R]:
        """Returns the function, with a manager around each call."""

        @wraps(function)
        def surrounded(*args: P.args, **kwargs: P.kwargs) -> R:
            with Transparent(self._make()):
                return function(*args, **kwargs)

        return surrounded


def contextmanager[**P, T](function: Callable[P, Generator[T]]) -> Callable[P, Decorating[T]]:
    """Works like `contextlib.contextmanager`, with `Transparent` around each manager."""
    make = contextlib.contextmanager(function)

    @wraps(function)
    def transparent(*args: P.args, **kwargs: P.kwargs) -> Decorating[T]:
        return Decorating(partial(make, *args, **kwargs))

    return transparent
