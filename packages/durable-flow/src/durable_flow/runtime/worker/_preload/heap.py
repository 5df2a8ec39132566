"""Searches the heap for the application's objects, since their libraries keep no list of them."""

import gc
import sys
from collections import deque
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager, suppress
from types import FrameType, FunctionType, ModuleType
from typing import Any, cast  # noqa: TID251 # the classes are known only by name

# The most references between a connection pool and its socket. PyMongo has the longest chain.
_MAX_DISTANCE = 6
_MAX_OWNERS = 50  # referrers followed at each distance, since each slows the search


def find_instances(*names: str) -> list[Any]:
    """Returns the unfrozen instances of classes such as `queue:Queue`, and imports nothing."""
    classes = tuple(filter(None, map(_imported_class, names)))
    if not classes:
        return []
    # by `type`: `isinstance` would evaluate a lazy object, such as Django's settings
    return [one for one in gc.get_objects() if issubclass(type(one), classes)]


def _imported_class(name: str) -> type | None:
    module, _, attribute = name.partition(":")
    found = getattr(sys.modules.get(module), attribute, None)
    return found if isinstance(found, type) else None


def is_tied_to_process(resource: object, pid: int, package: str | None = None) -> bool:
    """Returns whether an object that owns a socket or a thread stores the process id `pid`.

    That is how redis-py and PyMongo notice a fork, after which they replace the resource. With
    `package`, only that package's objects count, including those that an owner has as attributes.
    """
    namespaces = {id(attributes_of(module)) for module in list(sys.modules.values())}
    owned = [resource]
    for _ in range(_MAX_DISTANCE):
        owners = [
            one
            for one in gc.get_referrers(*owned)
            if one is not owned and id(one) not in namespaces and not _is_code(one)
        ]
        candidates = owners if package is None else _with_parts(owners, package)
        if any(_has_noted(candidate, pid) for candidate in candidates):
            return True
        owned = owners[:_MAX_OWNERS]
    return False


def _with_parts(owners: list[object], package: str) -> list[object]:
    parts = [part for owner in owners for part in list(attributes_of(owner).values())]
    return [one for one in owners + parts if _name_of_class(one).startswith(f"{package}.")]


def name_holder(is_held: Callable[[object], bool]) -> str | None:
    """Names the module variable nearest to an object for which `is_held` is true.

    The result looks like `shop.mail (smtplib.SMTP)`.
    """
    namespaces = {name: attributes_of(module) for name, module in list(sys.modules.items())}
    pending = deque(
        (value, f"{module}.{variable} ({_name_of_class(value)})")
        for module, namespace in namespaces.items()
        for variable, value in list(namespace.items())
    )
    seen = set(map(id, namespaces.values()))
    while pending:
        found, holder = pending.popleft()
        if id(found) not in seen:
            seen.add(id(found))
            if is_held(found):
                return holder
            pending.extend((part, holder) for part in gc.get_referents(found))
    return None


def _name_of_class(instance: object) -> str:
    kind = type(instance)
    return f"{getattr(kind, '__module__', '')}.{kind.__qualname__}".removeprefix("builtins.")


@contextmanager
def unfrozen() -> Generator[None]:
    """Unfreezes all objects during the block, because `gc` does not list frozen ones."""
    gc.unfreeze()
    try:
        yield
    finally:
        gc.freeze()


def _is_code(found: object) -> bool:
    return issubclass(type(found), (type, ModuleType, FunctionType, FrameType))


def _has_noted(owner: object, pid: int) -> bool:
    return any(
        type(value) is int and value == pid and type(name) is str and "pid" in name.lower()
        for name, value in list(attributes_of(owner).items())
    )


def attributes_of(owner: object) -> Mapping[object, object]:
    """Returns an object's `__dict__`, without running a `__getattr__` of the application."""
    with suppress(Exception):  # a proxy's `__dict__` may be a property
        owner = object.__getattribute__(owner, "__dict__")
    # The check for `dict` makes the cast safe.
    return cast("Mapping[object, object]", owner) if type(owner) is dict else {}
