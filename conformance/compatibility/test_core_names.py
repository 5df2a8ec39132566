"""What a public module of core defined in a release, and what the distributions of 0.2 import from
core, is still found at that path, without a warning. So is what a public module of any
distribution of 0.2 imported from another public module.

`test_surface.py` compares signatures, but only of the names in `__all__`, and ignores warnings.
"""

import ast
import json
import os
import re

import pytest

from conformance.compatibility import lookup
from conformance.compatibility.cases import case_in_every_turn
from conformance.compatibility.releases import RELEASES
from durable_core._compat.names import FORMER
from durable_flow import schedule
from durable_flow.schedule import _plan

# Modules of the first release that 0.2 has deprecated, and names that it no longer had
DEPRECATED_MODULES = "graph memory observer outcome reference resume split testing"
REMOVED = {("durable_core.client", "copied_before"), ("durable_core.run", "WRONG_ANSWER")}
DEPRECATED = {
    (module, name)
    for module, names in FORMER.items()
    for name, (_, instead) in names.items()
    if instead is not None
}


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


def admits_later_core(project):
    """Since 0.5 flow and the console pin core's minor version."""
    return re.search(r'"durable-core>=[\d.]+,<1"', (project / "pyproject.toml").read_text())


def imported_from_core(tree):
    return {
        (node.module, alias.name)
        for project in filter(admits_later_core, tree.glob("packages/*"))
        for file in project.glob("src/**/*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and node.module.startswith("durable_core")
        for alias in node.names
    }


def is_public(path):
    return not any(part.startswith("_") for part in path.split("."))


def public_imports(tree):
    for source in tree.glob("packages/*/src"):
        for file in source.rglob("*.py"):
            path = ".".join(file.relative_to(source).with_suffix("").parts)
            module = path.removesuffix(".__init__")
            if not is_public(module):
                continue
            for node in ast.parse(file.read_text()).body:
                if isinstance(node, ast.ImportFrom) and node.module.startswith("durable_"):
                    for alias in node.names:
                        name = alias.asname or alias.name
                        if is_public(f"{node.module}.{name}"):
                            yield module, name


@pytest.mark.parametrize(
    "release", [case_in_every_turn(release, "defined") for release in RELEASES.values()]
)
def test_what_a_public_module_of_core_defined_is_found_there(release, checkout):
    places = public_definitions(checkout(release).tree) - DEPRECATED - REMOVED
    assert len(places) > 50
    assert lookup.problems_with(sorted(places)) == []


@pytest.mark.parametrize(
    "release",
    # The distributions of 0.1 declare `durable-core<0.2`.
    [
        case_in_every_turn(release, "imported")
        for release in RELEASES.values()
        if release.version != "0.1.0"
    ],
)
def test_what_the_distributions_of_a_release_import_from_core_is_found(release, checkout):
    places = imported_from_core(checkout(release).tree)
    assert len(places) > 100
    assert lookup.problems_with(sorted(places)) == []


@pytest.mark.parametrize(
    "release",
    [
        case_in_every_turn(release, "imports")
        for release in RELEASES.values()
        if release.version != "0.1.0"
    ],
)
def test_what_a_public_module_imported_for_its_own_use_is_found_there(
    release, checkout, python, tmp_path
):
    places = set(public_imports(checkout(release).tree))
    # It needs Django 6.
    places = {place for place in places if place[0] != "durable_flow.django.tasks"}
    assert len(places) > 500
    # In a process of its own, as Django's settings cannot be taken back.
    saved = tmp_path / "places.json"
    saved.write_text(json.dumps(sorted(places)))
    assert python.output_of(os.environ, lookup.__name__, saved).splitlines() == []


def test_the_times_of_a_plan_are_found_where_late_0_1_had_them():
    assert schedule.times is _plan.times
