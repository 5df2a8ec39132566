"""Finds the public modules and names that no reference page has.

A module is public if no part of its path begins with an underscore. Its public names are those
without an underscore in front that it defines, lists in `__all__` or re-exports as `x as x`, and
the methods and attributes of such a class, also inherited ones. A place is written `module:`,
`module:name` or `module:Class.member`. An object that is on a page under one of its places is
documented, and so is a member that implements a documented protocol.

`durable_core.engines` is not public in this sense: only the distributions that share core's version
may import it, and its names may change in any release.

A type variable is not a public name: no caller has to spell it. A class whose members other modules
of its distribution use, where an underscore would fail the type checker, can instead tell its
readers so, with the sentence `REST_IS_PRIVATE` in its docstring.

The source is read with griffe, as mkdocstrings reads it, and is not run. So a name that only
`__getattr__` or `setattr` provides is not seen. Nor is an attribute that neither the class body
nor a plain `self.name = …` in `__init__` defines.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import griffe

type Member = griffe.Object | griffe.Alias

_DIRECTIVE = re.compile(r"^::: (\S+)\n((?: +\S.*\n)*)", re.MULTILINE)
_OPTION = re.compile(r"(\w+): *(\[.*?\]|\w+)")
_MODELLED_OPTIONS = {"members", "inherited_members", "show_if_no_docstring", "show_root_heading"}
_LAYOUT_OPTIONS = {
    "group_by_category",
    "heading_level",
    "show_root_full_path",
    "merge_init_into_class",
    "separate_signature",
    "show_bases",
    "show_root_toc_entry",
    "show_overloads",
    "overloads_only",
    "show_signature",
    "show_symbol_type_heading",
    "show_symbol_type_toc",
}
_NO_DUNDERS = 'filters: ["!^_"]'  # hides no public name
_ONLY_CLAUSES = '--8<-- "conformance/site/clauses.yml"'  # includes options that hide the heading
_DECORATOR = re.compile(r'heading: "@(\w+)"')
# An entry of `Args:` or `Attributes:`
_DESCRIBED = re.compile(r"^    (\w+)(?: \(\w+\))?: ", re.MULTILINE)
_TYPE_VARIABLE = re.compile(r"\w*(TypeVar|TypeVarTuple|ParamSpec)\(")
_FOR_FLOW = "durable_core.engines."
REST_IS_PRIVATE = "Members that the reference does not show are private."


class Definition(NamedTuple):
    """Where an object is defined, and what users call it. Its re-exports have the same."""

    path: str
    name: str


class Reference:
    """What the reference pages of a repository show of its packages."""

    def __init__(self, root: Path) -> None:
        self.source = Source(root)
        self._documented = set(_documented(self.source, root / "docs"))
        self._documented.update(_implementations(self.source, self._documented))

    def undocumented(self) -> list[str]:
        """Returns a place of each public module and name that is on no page."""
        return sorted(
            min(places, key=len)
            for definition, places in self.source.places.items()
            if definition not in self._documented
            and not self.source.is_declared_private(definition)
        )

    def documented(self) -> Iterator[str]:
        """Yields where users import each name on a page: from a package or a documented module.

        A name that a public module defines does not count in another module that re-exports it.
        """
        for definition in self._documented:
            places = self.source.places.get(definition, [])
            homes = [place for place in places if place.replace(":", ".") == definition.path]
            for place in places:
                module = place.partition(":")[0]
                is_taught = "." not in module or place in (homes or places)
                if is_taught and Definition(module, "") in self._documented:
                    yield place

    def shows(self, module: str, name: str) -> bool:
        """Returns whether a module offers a name that is on a page, or has such a submodule."""
        if Definition(f"{module}.{name}", "") in self._documented:
            return True
        member = self.source.find(f"{module}.{name}")
        if member is None:
            return False
        is_offered = f"{module}:{name}" in self.source.places.get(_definition(member), ())
        is_variable = _is_type_variable(member) and (member.is_exported or not member.is_alias)
        return (is_offered or is_variable) and _definition(member) in self._documented


class Source:
    """The packages of a repository.

    Attributes:
        places: Each public module and name, with all its public places.
    """

    def __init__(self, root: Path) -> None:
        self._folders = sorted(root.glob("packages/*/src"))
        loader = griffe.GriffeLoader(search_paths=self._folders, allow_inspection=False)
        for folder in self._folders:
            for file in folder.glob("*/__init__.py"):
                loader.load(file.parent.name, try_relative_path=False)
        self._modules = loader.modules_collection
        self.places = self._public_places()

    def find(self, path: str) -> Member | None:
        """Returns what has a dotted path."""
        try:
            found: Member = self._modules.get_member(path)
        except KeyError:
            return None
        return found

    def is_declared_private(self, definition: Definition) -> bool:
        """Returns whether a member's class says that only its documented members are public.

        For an inherited member, it is enough that each public class which has it says so.
        """
        if not definition.name:
            return False
        paths = [place.replace(":", ".") for place in self.places.get(definition, ())]
        in_each_place = bool(paths) and all(map(self._is_in_closed_class, paths))
        return in_each_place or self._is_in_closed_class(definition.path)

    def _is_in_closed_class(self, path: str) -> bool:
        found = self.find(path.rpartition(".")[0])
        owner = None if found is None else _target(found)
        if not isinstance(owner, griffe.Class) or owner.docstring is None:
            return False
        return REST_IS_PRIVATE in " ".join(owner.docstring.value.split())

    def _public_places(self) -> dict[Definition, list[str]]:
        places: dict[Definition, list[str]] = defaultdict(list)
        for module, file in self._public_modules():
            places[Definition(module, "")].append(f"{module}:")
            for name in self._names_in(module, file):
                member = self.find(f"{module}.{name}")
                if member is None:
                    places[Definition(f"{module}.{name}", name)].append(f"{module}:{name}")
                elif _is_type_variable(member):
                    continue
                elif member.is_alias or not member.is_module:
                    for qualified, definition in _with_members(member):
                        places[definition].append(f"{module}:{qualified}")
        return places

    def _public_modules(self) -> Iterator[tuple[str, Path]]:
        for folder in self._folders:
            for file in sorted(folder.rglob("*.py")):
                path = ".".join(file.relative_to(folder).with_suffix("").parts)
                module = path.removesuffix(".__init__")
                if "._" not in f".{module}" and not f"{module}.".startswith(_FOR_FLOW):
                    yield module, file

    def _names_in(self, module: str, file: Path) -> list[str]:
        names = set(_defined_in(ast.parse(file.read_text("utf-8"))))
        found = self.find(module)
        if isinstance(found, griffe.Module):
            names.update(map(str, found.exports or ()))
        return sorted(name for name in names if not name.startswith("_"))


def _defined_in(node: ast.AST) -> Iterator[str]:
    """Yields the globals that code defines or re-exports. griffe misses loops and unpackings."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield child.name
        elif isinstance(child, ast.Name) and isinstance(child.ctx, ast.Store):
            yield child.id
        elif isinstance(child, ast.alias) and child.asname == child.name:
            yield child.name
        elif not isinstance(child, ast.comprehension | ast.Lambda):
            yield from _defined_in(child)


def _target(member: Member) -> griffe.Object | None:
    """Returns the object behind any imports, or `None` if it is in none of our packages."""
    try:
        return member.final_target if isinstance(member, griffe.Alias) else member
    except griffe.AliasResolutionError:
        return None


def _is_type_variable(member: Member) -> bool:
    target = _target(member)
    return isinstance(target, griffe.Attribute) and bool(_TYPE_VARIABLE.match(str(target.value)))


def _definition(member: Member) -> Definition:
    return Definition((_target(member) or member).path, member.name)


def _with_members(member: Member) -> Iterator[tuple[str, Definition]]:
    """Yields the name of an object, and the dotted names of its members if it is a class."""
    yield member.name, _definition(member)
    target = _target(member)
    if isinstance(target, griffe.Class):
        for name, inner in target.all_members.items():
            # pytest collects the kit's cases, and no program calls them
            if not name.startswith(("_", "test_")):
                for qualified, definition in _with_members(inner):
                    yield f"{member.name}.{qualified}", definition


def _documented(source: Source, pages: Path) -> Iterator[Definition]:
    """Yields what mkdocstrings renders for the lines `::: path` of the pages."""
    for page in sorted(pages.rglob("*.md")):
        for path, block in _DIRECTIVE.findall(page.read_text("utf-8")):
            options: dict[str, str] = dict(_OPTION.findall(block.replace(_NO_DUNDERS, "")))
            if unknown := options.keys() - _MODELLED_OPTIONS - _LAYOUT_OPTIONS:
                raise ValueError(f"{page.name}: tell {__name__} what the options {unknown} render")
            root = source.find(path)
            if root is None:
                raise ValueError(f"{page.name} has `::: {path}`, and the source has no such name")
            if options.get("show_root_heading") == "false" or _ONLY_CLAUSES in block:
                continue  # only the text of its docstring is shown
            parts = path.split(".")
            for end in range(len(parts)):
                yield Definition(".".join(parts[: end + 1]), "")  # the modules on its path
            yield from _rendered(root, options)
            if decorator := _DECORATOR.search(block):
                yield from _decorator_and_its_class(source, path, decorator[1])


def _decorator_and_its_class(source: Source, call: str, name: str) -> Iterator[Definition]:
    """Yields what a `__call__` describes if its heading is `@name`."""
    module, kind, _ = call.rsplit(".", 2)
    for path in f"{module}.{name}", f"{module}.{kind}":
        if (found := source.find(path)) is not None:
            yield _definition(found)


def _rendered(member: Member, options: dict[str, str]) -> Iterator[Definition]:
    """Yields an object that is on a page, and those of its members that are shown with it."""
    yield _definition(member)
    target = _target(member)
    if not isinstance(target, griffe.Module | griffe.Class):
        return
    nested_options = {name: value for name, value in options.items() if name != "members"}
    for inner in target.all_members.values():
        if _has_heading(inner, options):
            yield from _rendered(inner, nested_options)
        elif _is_described_by(target, inner, options):
            yield _definition(inner)


def _has_heading(member: Member, options: dict[str, str]) -> bool:
    target = _target(member)
    if target is None or target.is_module:
        return False
    if member.inherited and options.get("inherited_members") != "true":
        return False
    if "members" in options:
        return member.name in re.findall(r"\w+", options["members"])
    if member.is_imported and not member.is_public:
        return False
    return target.has_docstrings or options.get("show_if_no_docstring") == "true"


def _is_described_by(owner: griffe.Object, member: Member, options: dict[str, str]) -> bool:
    """Returns whether the docstring of a class or module, or a dataclass's signature, has it."""
    if owner.docstring and member.name in _DESCRIBED.findall(owner.docstring.value):
        return True
    return (
        isinstance(owner, griffe.Class)
        and "dataclass" in owner.labels
        and member.name in owner.parameters
        and options.get("merge_init_into_class") != "false"
    )


def _implementations(source: Source, documented: set[Definition]) -> list[Definition]:
    """Returns the members with which public classes implement the documented protocols."""
    classes = {
        definition: found
        for definition in source.places
        if isinstance(found := source.find(definition.path), griffe.Class)
    }
    protocols = [
        _interface(kind)
        for definition, kind in classes.items()
        if definition in documented and any(_is_protocol(str(base)) for base in kind.bases)
    ]
    implementations: list[Definition] = []
    for offered in map(_interface, classes.values()):
        implemented = [asked for asked in protocols if asked.keys() <= offered.keys()]
        # a class that has only an attribute of a protocol, such as `queue`, has it by chance
        if any("(" in key for asked in implemented for key in asked):
            for asked in implemented:
                implementations += [offered[key] for key in asked if asked[key] in documented]
    return implementations


def _is_protocol(base: str) -> bool:
    return base.partition("[")[0] in ("Protocol", "typing.Protocol")


def _interface(kind: griffe.Class) -> dict[str, Definition]:
    """Returns the members of a class: an attribute by its name, and a method by its signature."""
    members: dict[str, Definition] = {}
    for name, member in kind.all_members.items():
        key = name
        if isinstance(function := _target(member), griffe.Function):
            keyword = "async def" if "async" in function.labels else "def"
            parameters = ", ".join(  # an implementation may take more keywords
                parameter.name
                for parameter in function.parameters
                if parameter.kind is not griffe.ParameterKind.keyword_only
            )
            key = f"{keyword} {name}({parameters})"
        members[key] = _definition(member)
    return members
