"""The Python API of the installed distributions, as a program finds it at run time.

griffe says which names are public in a release. They are then imported and inspected, because
deprecated names resolve through `__getattr__` and `__path__`, which no static reader follows.
"""

from __future__ import annotations

import importlib
import inspect
import re
import typing
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import timedelta
from inspect import Parameter
from pathlib import Path
from typing import cast

import griffe

from conformance.compatibility.surface import Argument, Surface

_MISSING = object()
_PLAIN = (type(None), bool, int, float, str, bytes, timedelta)
_CALLED_BY_SYNTAX = {
    "__call__",
    "__enter__",
    "__aenter__",
    "__iter__",
    "__aiter__",
    "__await__",
    "__getitem__",
    "__len__",
}


class _PublicFinder(griffe.ModuleFinder):
    """Leaves out the private modules, which have most of the code and none of the names."""

    def submodules(self, module: griffe.Module) -> list[tuple[tuple[str, ...], Path]]:
        return [
            (parts, file)
            for parts, file in super().submodules(module)
            if not any(part.startswith("_") for part in parts)
        ]


def public_names(package: str) -> Iterator[str]:
    """Yields `module:` for each public module, and `module:name` for its public names."""
    (folder, *_) = importlib.import_module(package).__path__
    loader = griffe.GriffeLoader(allow_inspection=False)
    loader.finder = _PublicFinder([Path(folder).parent])
    pending = [loader.load(package, try_relative_path=False)]
    while pending:
        module = pending.pop()
        yield f"{module.path}:"
        for name, member in module.members.items():
            if not member.is_alias and member.is_module:
                if not name.startswith("_"):
                    pending.append(member)
            elif member.is_public and not name.startswith("_"):
                yield f"{module.path}:{name}"


def add(surface: Surface, place: str, wanted: list[str]) -> None:
    """Adds what is found at `module:name`.

    `wanted` are the names that a release offered, among them attributes of classes.
    """
    module, _, name = place.partition(":")
    try:
        found: object = importlib.import_module(module)
    except ImportError:
        return
    path = f"{module}.{name}" if name else module
    if name and (found := getattr(found, name, _MISSING)) is _MISSING:
        return
    _add_object(surface, path, found)
    if inspect.isclass(found):
        former = {one.removeprefix(f"{path}.") for one in wanted if one.startswith(f"{path}.")}
        _add_class(surface, path, found, {one for one in former if one.isidentifier()})
    elif module == "durable_core.keys" and isinstance(found, str):
        surface.offers[f"{path} = {found!r}"] = None  # histories hold these


def _add_object(surface: Surface, path: str, found: object) -> None:
    is_type_alias = typing.get_origin(found) is not None
    surface.offers[path] = _arguments(found) if callable(found) and not is_type_alias else None
    if typing.get_origin(found) is typing.Literal:
        surface.offers |= {f"{path}[{value!r}]": None for value in typing.get_args(found)}


def _add_class(surface: Surface, path: str, kind: type[object], former: set[str]) -> None:
    ours = [base for base in kind.__mro__ if base.__module__.startswith("durable_")]
    if BaseException in kind.__mro__:
        bases = [base.__name__ for base in kind.__mro__[1:] if not base.__name__.startswith("_")]
        surface.offers |= {f"{path} is caught as {base}": None for base in bases}
    attributes = {
        name
        for base in ours
        for name in _attributes(base)
        if not name.startswith("_") or name in _CALLED_BY_SYNTAX
    }
    for name in attributes:
        _add_object(surface, f"{path}.{name}", _method(kind, name))
    for name in former - attributes:
        with suppress(AttributeError, TypeError):  # an instance may have it from `__getattr__`
            _add_object(surface, f"{path}.{name}", getattr(object.__new__(kind), name))
    if typing.Protocol in kind.__bases__:
        surface.offers[path] = None
        for name in attributes:
            surface.demands[f"{path}.{name}"] = path
            arguments = surface.offers[f"{path}.{name}"] or []
            surface.demands |= {
                f"{path}.{name}({argument.name})": f"{path}.{name}" for argument in arguments
            }


def _attributes(kind: type) -> set[str]:
    """Returns the names that a class defines, annotates or assigns to `self`."""
    names = {*vars(kind), *inspect.get_annotations(kind)}
    for member in vars(kind).values():
        if inspect.isfunction(member) and member.__name__ == "__init__":
            with suppress(OSError):  # that of a dataclass has no source
                names.update(
                    re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(member))
                )
    return names


def _method(kind: type, name: str) -> object:
    """Returns an attribute of a class; a method without its `self`."""
    found = getattr(kind, name, None)
    return (
        found.__get__(kind)
        if inspect.isfunction(inspect.getattr_static(kind, name, None)) and found
        else found
    )


def _arguments(function: Callable[..., object]) -> list[Argument] | None:
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # built in
        return None
    arguments: list[Argument] = []
    for position, parameter in enumerate(parameters):
        kind = parameter.kind.name.lower()
        if parameter.kind is Parameter.VAR_KEYWORD:
            arguments += [
                Argument(key, "keyword_only", "...") for key in _unpacked(function, parameter)
            ]
        elif parameter.kind is Parameter.VAR_POSITIONAL:
            arguments.append(Argument("*", kind, "()"))
        else:
            name = (
                f"#{position + 1}"
                if parameter.kind is Parameter.POSITIONAL_ONLY
                else parameter.name
            )
            arguments.append(Argument(name, kind, _default(parameter.default)))
    return arguments


def _unpacked(function: Callable[..., object], parameter: Parameter) -> list[str]:
    """Returns the keys of `**options: Unpack[Options]`, and `**` for any other such parameter."""
    found = re.search(r"Unpack\[(?:[\w.]+\.)?(\w+)\]", str(parameter.annotation))
    options = vars(inspect.getmodule(function)).get(found[1]) if found else None
    return list(cast("type", options).__annotations__) if options else ["**"]


def _default(value: object) -> str | None:
    if value is Parameter.empty:
        return None
    return repr(value) if isinstance(value, _PLAIN) else "..."
