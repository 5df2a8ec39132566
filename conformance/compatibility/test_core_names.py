"""What a public module of core defined in a release, and what the distributions of 0.2 import from
core, is still found at that path, without a warning.

`test_surface.py` compares signatures, but only of the names in `__all__`, and ignores warnings.
"""

import ast
import warnings

import pytest

from conformance.compatibility.cases import case
from conformance.compatibility.releases import RELEASES
from durable_core._compat.names import FORMER

# Modules of the first release that 0.2 has deprecated, and names that it no longer had
DEPRECATED_MODULES = "graph memory observer outcome reference resume split testing"
REMOVED = {("durable_core.client", "copied_before"), ("durable_core.run", "WRONG_ANSWER")}


def defined_in(file):
    for node in ast.parse(file.read_text()).body:
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                yield name
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                yield name


def public_definitions(tree):
    return {
        (f"durable_core.{file.stem}", name)
        for file in tree.glob("packages/durable-core/src/durable_core/[!_]*.py")
        if file.stem not in DEPRECATED_MODULES.split()
        for name in defined_in(file)
        if not name.startswith("_")
    }


def imported_from_core(tree):
    return {
        (node.module, alias.name)
        for file in tree.glob("packages/*/src/**/*.py")
        if not file.is_relative_to(tree / "packages/durable-core")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and node.module.startswith("durable_core")
        for alias in node.names
    }


def problems_with(places):
    problems = []
    for module, name in sorted(places):
        with warnings.catch_warnings(action="error"):
            try:
                exec(f"from {module} import {name}", {})
            except (ImportError, Warning) as problem:
                problems.append(f"{module}.{name}: {problem}")
    return problems


@pytest.mark.parametrize("release", [case(release, "defined") for release in RELEASES.values()])
def test_what_a_public_module_of_core_defined_is_found_there(release, checkout):
    deprecated = {(module, name) for module, names in FORMER.items() for name in names}
    places = public_definitions(checkout(release).tree) - deprecated - REMOVED
    assert len(places) > 50
    assert problems_with(places) == []


@pytest.mark.parametrize(
    "release",
    # The distributions of 0.1 declare `durable-core<0.2`.
    [case(release, "imported") for release in RELEASES.values() if release.version != "0.1.0"],
)
def test_what_the_distributions_of_a_release_import_from_core_is_found(release, checkout):
    places = imported_from_core(checkout(release).tree)
    assert len(places) > 100
    assert problems_with(places) == []
