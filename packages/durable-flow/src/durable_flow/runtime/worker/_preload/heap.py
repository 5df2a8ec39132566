"""Finds the application's objects, for which libraries keep no list."""

import gc
import sys
from collections import deque
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager, suppress
from types import FrameType, FunctionType, ModuleType
from typing import Any, cast  # noqa: TID251 # the classes are known only by name

_MAX_DISTANCE = 6  # references from a pool to its socket; PyMongo has the most
_MAX_OWNERS = 50  # at each distance; each makes the search slower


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
    """Returns whether an owner of a socket or a thread has noted the id of this process.

    That is how redis-py and PyMongo notice a fork, after which they make another one. With
    `package`, only that package's objects count, also those that an owner has as attributes.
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
    """Names the module variable nearest to such an object, as in `shop.mail (smtplib.SMTP)`."""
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
    """The functions of `gc` do not see frozen objects."""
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
    """Runs no `__getattr__` of the application."""
    with suppress(Exception):  # a proxy's `__dict__` may be a property
        owner = object.__getattribute__(owner, "__dict__")
    return cast("Mapping[object, object]", owner) if type(owner) is dict else {}  # by that check
