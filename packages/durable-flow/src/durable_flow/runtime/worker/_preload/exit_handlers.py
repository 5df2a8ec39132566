"""Finds the `atexit` handlers of the import, of which each fork has a copy."""

import atexit
import gc
import logging
from collections.abc import Callable
from functools import partial
from types import BuiltinMethodType, MethodType

from durable_flow.runtime.events import log

# The exit handlers of these packages flush or close only what belongs to the process that runs
# them.
_HARMLESS_PACKAGES = (
    "durable_flow",
    "logging",
    "multiprocessing.util",
    "opentelemetry",
    "sentry_sdk",
)


class _Matcher:
    """An object that compares equal to the exit handlers for which `accepts` returns true.

    `atexit` lists no handlers, but `unregister` compares its argument with each. Wrapping
    `register` would be too late: `manage.py` imports the application before the command begins.
    """

    def __init__(self, accepts: Callable[[object], object]) -> None:
        self._accepts = accepts

    def __eq__(self, handler: object) -> bool:
        return bool(self._accepts(handler))

    def __hash__(self) -> int:
        return id(self)

    def __call__(self) -> None:
        """Does nothing. The type stubs require a callable for `atexit.unregister`."""


class ExitHandlers:
    """The `atexit` handlers that are registered when this object is created."""

    def __init__(self) -> None:
        self._all: list[object] = []
        atexit.unregister(_Matcher(self._all.append))
        self._unknown = [handler for handler in self._all if not _is_harmless(handler)]
        self._arguments: list[object] = []

    def keep_arguments(self) -> None:
        """Keeps the handlers' arguments alive, so that unregistering does not finalize them.

        Otherwise each fork would, for example, delete a temporary file. `atexit` holds a handler
        and its arguments in one tuple, which the garbage collector can find.
        """
        self._arguments = [one for one in gc.get_referrers(*self._unknown) if type(one) is tuple]

    def has_method_of(self, owner: object) -> bool:
        """Returns whether a method of this object is an exit handler that each fork keeps."""
        return any(_owner_of(one) is owner and _is_harmless(one) for one in self._all)

    def leave_to_supervisor(self) -> None:
        """In a fork, unregisters the handlers that may undo the import for all processes."""
        unknown = set(map(id, self._unknown))
        atexit.unregister(_Matcher(lambda handler: id(handler) in unknown))

    def log_unknown(self) -> None:
        """Logs the handlers that are not known to be harmless.

        This is no warning, because many libraries have a handler that is harmless.
        """
        if self._unknown:
            log.info(
                "these exit handlers of the import run whenever a process ends: %s. If one removes "
                "or stops what the other processes use, pass --atexit-in-supervisor",
                ", ".join(sorted(set(map(_name_of, self._unknown)))),
            )


def _is_harmless(handler: object) -> bool:
    name = _name_of(handler)
    return (
        name.startswith(tuple(f"{package}." for package in _HARMLESS_PACKAGES))
        # A fork has already disabled the `weakref` finalizers that it inherited.
        or name == "weakref.finalize._exitfunc"
        or issubclass(type(_owner_of(handler)), logging.Handler)
    )


def _unwrap(handler: object) -> object:
    return _unwrap(handler.func) if isinstance(handler, partial) else handler


def _owner_of(handler: object) -> object:
    function = _unwrap(handler)
    return function.__self__ if isinstance(function, MethodType | BuiltinMethodType) else None


def _name_of(handler: object) -> str:
    function = _unwrap(handler)
    module = getattr(function, "__module__", None) or type(_owner_of(function)).__module__
    name = getattr(function, "__qualname__", type(function).__qualname__)
    return f"{'os' if module == 'posix' else module}.{name}"
