"""Compares the promised names of a release with those of another tree, by griffe."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from pathlib import Path

import griffe

from conformance.repository.public_names import Reference, Source

# These admit later cores, so what they take from core has to stay.
PINNED = ("sqlite", "postgres", "redis", "split", "conformance", "ai")


def documented_names(release: Reference) -> set[str]:
    """Returns the dotted paths of the names in a release's reference."""
    places = set(release.documented())
    # A class without a page promises nothing, not even what it inherits from one that has a page.
    return {place.replace(":", ".").rstrip(".") for place in places if _owner(place) in places}


def pinned_names(tree: Path) -> set[str]:
    """Returns the names that the `PINNED` packages of a release take from core."""
    files = (file for name in PINNED for file in tree.glob(f"packages/durable-{name}/src/**/*.py"))
    return {name for file in files for name in _taken_from_core(file)}


def _owner(place: str) -> str:
    """Returns `module:Class` for `module:Class.member`, and any other place as it is."""
    module, _, name = place.partition(":")
    return f"{module}:{name.partition('.')[0]}"


def _taken_from_core(file: Path) -> Iterator[str]:
    """Yields what a module imports from core, and the attributes that it reads of those imports."""
    nodes = list(ast.walk(ast.parse(file.read_bytes())))
    imported = {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in nodes
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("durable_core")
        for alias in node.names
    }
    yield from imported.values()
    for node in nodes:
        match node:
            case ast.Attribute(ast.Name(name), attribute) if name in imported:
                yield f"{imported[name]}.{attribute}"
            case _:
                pass


def breaks(names: Iterable[str], release: Source, current: Source) -> Iterator[str]:
    """Yields `name: what has happened to it` for each change that can break a program."""
    for name in sorted(names):
        old, new = _find(release, name), _find(current, name)
        if old is None:
            continue
        if new is None:
            yield f"{name}: is gone"
            continue
        for breakage in griffe.find_breaking_changes(_alone(old), _alone(new)):
            changed = breakage.old_value or breakage.new_value
            what = f" ({changed.name})" if isinstance(changed, griffe.Parameter) else ""
            yield f"{name}: {breakage.kind.value.lower()}{what}"


def _find(source: Source, path: str) -> griffe.Object | None:
    """Returns the object behind any imports. Unlike `Source.find`, it finds inherited members."""
    package, *parts = path.split(".")
    found = source.find(package)
    try:
        for part in parts:
            found = None if found is None else found.all_members.get(part)
        return found.final_target if isinstance(found, griffe.Alias) else found
    except griffe.AliasResolutionError:
        return None


def _alone(member: griffe.Object) -> griffe.Module:
    """Returns a module for griffe to compare, without the members that have names of their own."""
    if isinstance(member, griffe.Class):
        constructor = member.all_members.get("__init__")
        member = griffe.Class("member", bases=_caught_as(member))
        if constructor is not None:
            member.members["__init__"] = griffe.Alias("__init__", constructor, parent=member)
            member.members["__init__"].public = True
    elif isinstance(member, griffe.Module):
        member = griffe.Module("member")
    module = griffe.Module("alone")
    module.members["member"] = griffe.Alias("member", member, parent=module)
    module.exports = ["member"]
    return module


def _caught_as(kind: griffe.Class) -> list[str]:
    """Returns the public bases of an exception. Of other classes, only the members count."""
    names = {str(base).rpartition(".")[2] for one in (kind, *kind.mro()) for base in one.bases}
    is_exception = any(name.endswith(("Error", "Exception")) for name in names)
    return sorted(name for name in names if is_exception and not name.startswith("_"))
