"""Records and restores the result of a step whose function a test has replaced with a mock.

[RUN-VALUE-MOCK] A step function may be a mock. The result is recorded, and comes back on every pass
    in the type declared by the mock's spec, or else as returned. The mock's default result is
    `None`.
"""

from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from copy import deepcopy
from functools import partial
from inspect import unwrap
from types import FunctionType, MethodType
from typing import cast, get_origin
from weakref import WeakKeyDictionary

from durable_core.engines.values import (
    MOCK_MARK,
    OrNone,
    form_of,
    is_mock,
    is_type,
    without_metadata,
)
from durable_core.errors import Misconfigured
from durable_core.parsing import signature_of

# The attribute in which a wrapper of `sim.service` keeps the function that it wraps.
_FAKE = "_durable_fake"
_parsers: WeakKeyDictionary[object, MockParser] = WeakKeyDictionary()


class MockParser(OrNone):
    """Reads the results of one mock.

    A mock with a spec knows the type that the real function declares. Any other mock has no type,
    so the results are kept in memory, where a replay looks each up by its stored form.
    """

    def __init__(self, declared: object) -> None:
        super().__init__(declared)
        self._returned: dict[str, object] = {}

    def __call__(self, stored: object) -> object:
        if self._returned and (text := repr(without_metadata(stored))) in self._returned:
            return deepcopy(self._returned[text])
        return super().__call__(stored)

    def remember(self, value: object, stored: object) -> None:
        """Keeps a result that has no declared type."""
        if self.parse is object:
            # A value that cannot be copied is not kept, and so comes back in its stored form.
            with suppress(TypeError):
                self._returned[repr(without_metadata(stored))] = deepcopy(value)


def parser_of_mock(function: object) -> MockParser | None:
    """Returns the parser for a step function that is a mock or wraps one, or else `None`."""
    mock = _mock_in(function)
    if mock is None:
        return None
    if mock not in _parsers:
        _parsers[mock] = MockParser(_declared_by(mock))
    return _parsers[mock]


def is_placeholder(value: object) -> bool:
    """Returns whether a value is what a mock returns by default: a mock with nothing set."""
    if not is_mock(value):
        return False
    return all(name.startswith("_") or name == "method_calls" for name in vars(value))


def _mock_in(function: object) -> object | None:
    if is_mock(function):
        return function
    if isinstance(function, partial):
        return _mock_in(function.func)
    if isinstance(function, MethodType):
        return _mock_in(function.__func__)
    if not isinstance(function, FunctionType):
        return None
    attributes = vars(function)
    if "__wrapped__" in attributes:
        mock = _mock_in(attributes["__wrapped__"])
        if mock is None and _FAKE in attributes and not _is_annotated(function):
            return cast("object", attributes[_FAKE])
        return mock
    # A mock from `autospec` is a real function with this attribute.
    return function if MOCK_MARK in attributes else None


def _is_annotated(function: FunctionType) -> bool:
    signature = signature_of(unwrap(function))
    return signature.return_annotation is not signature.empty


def _declared_by(mock: object) -> object:
    """Returns the return annotation of a mock's spec, or `object` if that cannot be a parser.

    An annotation that is text cannot be evaluated: the mock does not know the function's module.
    """
    with suppress(TypeError, ValueError, AttributeError, Misconfigured):
        declared = signature_of(cast("Callable[..., object]", mock)).return_annotation
        if is_type(declared) and get_origin(declared) not in (Awaitable, Coroutine):
            form_of(declared)  # raises for an unsupported type, or for `Signature.empty`
            return declared
    return object
