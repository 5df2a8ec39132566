"""Finds what a workflow function changes outside its steps: closures, modules and objects."""

import functools
import sys
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import zip_longest
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Final, cast
from unittest.mock import NonCallableMock

_MOST_OBJECTS = 10_000
_MOST_ITEMS = 1_000
_PLAIN = (bool, int, float, complex, str, bytes, type(None))
_CONTAINERS = (list, dict, tuple, set, frozenset, deque, bytearray)
_LIBRARY = (
    "durable_core",
    "durable_sqlite",
    "durable_postgres",
    "durable_redis",
    "durable_flow",
    "durable_conformance",
)
_GONE: Final = object()
# A `MagicMock` counts these methods as calls, although they are not side effects.
_LOOKS = ("__eq__", "__ne__", "__hash__", "__bool__", "__str__")

type Named = tuple[str, object]


class Changes:
    """Remembers every object that a function can reach, and tells which variables have changed.

    It looks only into the application's own code and objects. Remembered objects stay alive, so two
    snapshots can be compared by identity. Values are compared only where identity differs, because
    a workflow function may assign an equal value again.
    """

    def __init__(self, function: Callable[..., object], ignore: Sequence[object]) -> None:
        self._function, self._ignore = function, ignore
        self._seen: list[tuple[str, object, list[Named]]] = []
        self.found()

    def __repr__(self) -> str:
        return f"<Changes among {len(self._seen)} objects>"

    def found(self) -> set[str]:
        """Returns the names of what changed since the last call."""
        changed = {
            name
            for path, value, before in self._seen
            for name in _differing(before, list(_contents(path, value)))
        }
        self._look()
        return changed

    def _look(self) -> None:
        self._seen = []
        visited = {id(one) for one in self._ignore}
        todo: deque[Named] = deque([("", self._function)])
        while todo and len(self._seen) < _MOST_OBJECTS:
            path, value = todo.popleft()
            if not isinstance(value, _PLAIN) and id(value) not in visited:
                visited.add(id(value))
                contents = list(_contents(path, value))
                self._seen.append((path, value, contents))
                todo.extend(contents)


def _differing(before: list[Named], now: list[Named]) -> set[str]:
    pairs = zip_longest(before, now, fillvalue=("", _GONE))
    return {
        name or other_name
        for (name, value), (other_name, other) in pairs
        if not _same(value, other)
    }


def _same(one: object, other: object) -> bool:
    if one is other:
        return True
    try:
        return type(one) is type(other) and bool(one == other)
    except Exception:  # values that cannot be compared count as unchanged
        return True


def _contents(path: str, value: object) -> Iterator[Named]:
    """Returns what a value holds, each with the name that a reader would look for."""
    # Test this first, because a mock with a spec passes `isinstance` for that class.
    if isinstance(value, NonCallableMock):
        yield from _of_mock(path, value)
    elif isinstance(value, _CONTAINERS):
        yield from _items(path, cast("Collection[object]", value))
    elif isinstance(value, functools.partial):
        partial = cast("functools.partial[object]", value)
        yield from (
            (path, one) for one in (partial.func, *partial.args, *partial.keywords.values())
        )
    elif isinstance(value, MethodType):
        yield from ((path, one) for one in (value.__self__, value.__func__))
    elif isinstance(value, FunctionType):
        # `autospec` makes a real function, with its mock as an attribute.
        if isinstance(mock := vars(value).get("mock"), NonCallableMock):
            yield path, mock
        elif is_application(value.__module__):
            yield from _variables(value)
    elif isinstance(value, type):
        if is_application(value.__module__):
            held = vars(value).items()
            yield from (
                (f"{path}.{name}", one)
                for name, one in held
                if isinstance(one, _CONTAINERS) and name[:2] != "__"
            )
    elif hasattr(type(value), "workflow_name"):  # a `@workflow`
        yield path, getattr(value, "__wrapped__", None)
    elif not isinstance(value, ModuleType) and is_application(type(value).__module__):
        yield path, type(value)
        yield from ((f"{path}.{name}", one) for name, one in _attributes(value))


def _of_mock(path: str, mock: NonCallableMock) -> Iterator[Named]:
    """Returns how often a mock was called, which is an effect, and its attributes."""
    yield path, mock.call_count
    held = vars(mock)
    own = {name: one for name, one in held.items() if not name.startswith("_mock_")}
    for name, one in (own | held["_mock_children"]).items():
        if name not in (*_LOOKS, "method_calls"):
            yield f"{path}.{name}", one


def _items(path: str, value: Collection[object]) -> Iterator[Named]:
    yield path, len(value)
    if isinstance(value, (set, frozenset)):  # a set has no order, so compare it whole
        yield path, frozenset(value)
    elif isinstance(value, bytearray):
        yield path, bytes(value)
    elif len(value) <= _MOST_ITEMS:
        yield from ((path, item) for item in value)
        if isinstance(value, dict):
            yield from ((path, item) for item in cast("dict[object, object]", value).values())


def _attributes(value: object) -> Iterator[Named]:
    yield from getattr(value, "__dict__", {}).items()
    for kind in type(value).__mro__:
        slots: object = (
            kind.__dict__.get("__slots__", ()) if is_application(kind.__module__) else ()
        )
        # `__slots__` may be one string, or a sequence of them.
        for slot in (slots,) if isinstance(slots, str) else cast("Sequence[str]", slots):
            if hasattr(value, slot):
                yield slot, getattr(value, slot)


def _variables(function: FunctionType) -> Iterator[Named]:
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        try:
            yield name, cell.cell_contents
        except ValueError:  # the closure variable has no value yet
            pass
    used = _names(function.__code__)
    for name in sorted(used & function.__globals__.keys()):
        value: object = function.__globals__[name]
        if isinstance(value, ModuleType):
            if is_application(value.__name__):
                yield from (
                    (f"{name}.{inner}", vars(value)[inner])
                    for inner in sorted(used & vars(value).keys())
                )
        else:
            yield name, value


def _names(code: CodeType) -> set[str]:
    inner = (_names(constant) for constant in code.co_consts if isinstance(constant, CodeType))
    return set(code.co_names).union(*inner)


def is_application(module: str | None) -> bool:
    """Returns whether a module is the application's: a library's own state is not an effect."""
    top = (module or "").partition(".")[0]
    if top in _LIBRARY or top in sys.stdlib_module_names:
        return False
    file = getattr(sys.modules.get(module or ""), "__file__", None) or ""
    return "site-packages" not in file and "dist-packages" not in file
