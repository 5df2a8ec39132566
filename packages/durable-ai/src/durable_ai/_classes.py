"""Which classes hold data, and how to read and make their instances without running their code.

A record names a class, but nothing is imported or called because of that: the class must be loaded
already, or in a package that the application imports with `lazy`, and must hold data.
"""

import dataclasses
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from importlib import import_module
from types import MemberDescriptorType, SimpleNamespace
from typing import Any, cast  # noqa: TID251 # a class that a record names can be any

from pydantic import BaseModel

from durable_core.errors import DurableError

_CORE = "durable_core."
_RUNTIME = "durable_flow.runtime."
_OF_RESOURCES = ("close", "aclose", "__enter__", "__aenter__", "__del__", "__call__")
_NO_STATE = frozenset({"__dict__", "__weakref__", "__orig_class__"})


class UnknownClass(DurableError):
    """A record names a class that this process has not loaded.

    It is retried, because another worker may have the class.
    """

    def __init__(self, name: str) -> None:
        super().__init__(
            f"a record holds an instance of {name}, and no such data class is loaded: define it "
            "at the top of a module that the worker imports, and keep its name while workflows "
            "are in flight"
        )


def is_data(kind: type[Any]) -> bool:
    """Returns whether instances consist only of their attributes.

    That holds for dataclasses, models and the application's plain classes.
    """
    if (
        dataclasses.is_dataclass(kind)
        or issubclass(kind, BaseModel)
        or kind is SimpleNamespace
        or _is_struct(kind)
    ):
        return not hasattr(kind, "__del__")
    return is_plain_class(kind) and not is_installed(kind)


def is_plain_class(kind: type[Any]) -> bool:
    """Returns whether a class is an ordinary one from outside the standard library and the engine.

    A class with its own `__new__`, or one that looks like a connection, a file or a function, is
    not.
    """
    if package_of(kind) in sys.stdlib_module_names or is_of_runtime(kind.__module__):
        return False
    if cast("object", kind.__new__) is not object.__new__:
        return False
    return not any(name in vars(base) for base in kind.__mro__ for name in _OF_RESOURCES)


def is_installed(kind: type[Any]) -> bool:
    """Returns whether the class comes from an installed package."""
    file = getattr(sys.modules.get(kind.__module__), "__file__", None) or ""
    return "site-packages" in file or "dist-packages" in file


def is_named_tuple(kind: type[Any]) -> bool:
    """Returns whether a class is a named tuple."""
    return tuple in kind.__mro__ and hasattr(kind, "_fields")


def package_of(kind: type[Any]) -> str:
    """Returns the top-level package that defines the class."""
    return str(kind.__module__).partition(".")[0]


def is_of_runtime(module: str) -> bool:
    """Returns whether a module belongs to flow's runtime, or to core below it."""
    return f"{module}.".startswith((_CORE, _RUNTIME))


def name_of(kind: type[Any]) -> str:
    """Returns the name under which `find_class` finds a class."""
    return f"{kind.__module__}:{kind.__qualname__}"


def find_class(name: str) -> type[Any]:
    """Returns the loaded class of this name, if it is an enum, a named tuple or a data class.

    Raises: `UnknownClass`.
    """
    for kind in _loaded_classes(name):
        if issubclass(kind, Enum) or is_named_tuple(kind) or is_data(kind):
            return kind
    raise UnknownClass(name)


def find_module(name: str) -> object:
    """Returns a module, or `None`. Performs the pending lazy imports of its package if need be."""
    package = name.partition(".")[0]
    pending = [] if name in sys.modules else sorted(sys.lazy_modules)
    for one in [name] if name in pending else pending:
        if one.partition(".")[0] == package and name not in sys.modules:
            with suppress(Exception):  # a lazy name may be an attribute, and not a module
                import_module(one)
    return sys.modules.get(name)


def _loaded_classes(name: str) -> Iterator[type[Any]]:
    """Yields the loaded classes that may have this name, the most likely one first."""
    module, _, qualified = name.partition(":")
    found: object = find_module(module)
    for part in qualified.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    if isinstance(found, type):
        yield found
    # A class that a function defines, or a generic model, is no attribute of its module, so search
    # all classes by name. A script is `__main__` in one process, and has its own name in another.
    same_name = [kind for kind in _all_classes() if kind.__qualname__ == qualified]
    yield from (kind for kind in reversed(same_name) if kind.__module__ == module)
    yield from (kind for kind in reversed(same_name) if "__main__" in (module, kind.__module__))
    # Records of 0.16 and earlier name the runtime's classes under `durable_core`.
    if module.startswith(_CORE):
        moved = _RUNTIME + module.removeprefix(_CORE)
        yield from (kind for kind in same_name if kind.__module__ == moved)


def _all_classes() -> list[type[Any]]:
    classes: list[type[Any]] = [object]
    seen: set[int] = set()
    for kind in classes:  # the list grows during the loop
        subclasses: list[type[Any]] = type.__subclasses__(kind)
        new = [subclass for subclass in subclasses if id(subclass) not in seen]
        seen.update(map(id, new))
        classes += new
    return classes


def attributes_of(instance: object) -> dict[str, object]:
    """Returns what an instance holds in its `__dict__` and its slots."""
    held: dict[str, object] = dict(getattr(instance, "__dict__", {}))
    for name, slot in _slots_of(instance).items():
        try:
            held[name] = slot.__get__(instance)
        except AttributeError:  # the slot is empty
            continue
    return {name: value for name, value in held.items() if name not in _NO_STATE}


def set_attribute(instance: object, name: str, value: object) -> None:
    """Sets an attribute without calling a validator or a property."""
    slot = _slots_of(instance).get(name)
    if slot is None:
        vars(instance)[name] = value
    else:
        slot.__set__(instance, value)


def delete_attribute(instance: object, name: str) -> None:
    """Deletes an attribute, if the instance has it."""
    slot = _slots_of(instance).get(name)
    if slot is None:
        vars(instance).pop(name, None)
    elif name in attributes_of(instance):
        slot.__delete__(instance)


def make_instance(kind: type[Any], attributes: Mapping[str, object]) -> object:
    """Returns an instance with these attributes.

    A field that the class has gained since they were recorded has its default.
    """
    if kind is SimpleNamespace or _is_struct(kind):
        return kind(**attributes)
    instance = object.__new__(kind)
    for name, value in {**attributes, **_missing_defaults(kind, attributes)}.items():
        set_attribute(instance, name, value)
    return instance


def _missing_defaults(kind: type[Any], attributes: Mapping[str, object]) -> dict[str, object]:
    defaults: dict[str, object] = {}
    if issubclass(kind, BaseModel):
        for name, info in kind.model_fields.items():
            if name not in attributes and not info.is_required():
                defaults[name] = info.get_default(
                    call_default_factory=True, validated_data=dict(attributes)
                )
    elif dataclasses.is_dataclass(kind):
        for field in dataclasses.fields(kind):
            if field.name not in attributes and field.default_factory is not dataclasses.MISSING:
                defaults[field.name] = field.default_factory()
            elif (
                field.name not in attributes
                and field.default is not dataclasses.MISSING
                and field.init
            ):
                defaults[field.name] = field.default
    return defaults


def _is_struct(kind: type[Any]) -> bool:
    return hasattr(kind, "__struct_fields__")


def _slots_of(instance: object) -> dict[str, MemberDescriptorType]:
    kind: Any = type(instance)
    return _slots_of_class(kind)


@lru_cache(maxsize=1024)
def _slots_of_class(kind: type[Any]) -> dict[str, MemberDescriptorType]:
    members = (member for base in reversed(kind.__mro__) for member in vars(base).items())
    return {
        name: slot
        for name, slot in members
        if isinstance(slot, MemberDescriptorType) and name not in _NO_STATE
    }
