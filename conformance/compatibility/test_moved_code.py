"""The code of a public package is in a private module, and programs cannot tell."""

import ast
import importlib
import inspect
import pickle
import subprocess
import sys
import typing
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import pytest

import durable_core
import durable_flow
from conformance.compatibility.cases import case_in_every_turn
from conformance.compatibility.releases import RELEASES
from durable_conformance.memory import MemoryDurable
from durable_core import Blocked, Completed, Retry, Run, Sleeping, Worker, resume
from durable_core.run import Ended
from durable_flow import Workflow, graph, schedule, worker
from durable_flow.fork import fork
from durable_flow.limit import Limit

HOMES = [
    "durable_core.execution._outcomes",
    "durable_core.execution._passes",
    "durable_core.run._run",
    "durable_core.worker._worker",
    "durable_flow.fork._fork",
    "durable_flow.graph._graph",
    "durable_flow.limit._limit",
    "durable_flow.schedule._operations",
    "durable_flow.sqlalchemy._transactional",
    "durable_flow.worker._arguments",
    "durable_flow.worker._command",
    "durable_flow.worker._serving",
    "durable_flow.worker._store",
    "durable_flow.workflows._caller",
    "durable_flow.workflows._keys",
    "durable_flow.workflows._signature",
    "durable_flow.workflows._workflow",
]
VALUES = [
    Retry(attempts=3),
    Limit("mail", 2, 60),
    Completed(5),
    Blocked(("paid",), ()),
    Sleeping("trial", datetime(2030, 1, 1, tzinfo=UTC), (), ()),
    *(Run, Run.step, Worker, resume),
    *(Workflow, Limit, graph.Node, fork, schedule.pause, worker.main),
    Ended,
]


@pytest.mark.parametrize("package", [durable_core, durable_flow])
def test_no_class_is_defined_in_an_init_file(package):
    files = Path(package.__file__).parent.rglob("__init__.py")
    nodes = [(file, node) for file in files for node in ast.walk(ast.parse(file.read_text()))]
    assert [file for file, node in nodes if isinstance(node, ast.ClassDef)] == []


@pytest.mark.parametrize("path", HOMES)
def test_a_patch_of_any_name_reaches_the_code_and_ends(path):
    home = importlib.import_module(path)
    before = {name: value for name, value in vars(home).items() if not name.startswith("__")}
    for name, real in before.items():
        with mock.patch(f"{home.__package__}.{name}", mock.sentinel.patched):
            assert vars(home)[name] is mock.sentinel.patched
        assert vars(home)[name] is real


def test_the_command_calls_a_patched_run():
    with mock.patch("durable_flow.worker.run") as run:
        assert worker.main(["shop.flows"]) == 0
    assert run.call_args.kwargs["targets"] == ["shop.flows"]


async def test_a_function_calls_its_patched_neighbour():
    store = MemoryDurable()
    with mock.patch("durable_flow.schedule.pause") as pause:
        await schedule.resume(store, "nightly")
    pause.assert_awaited_once_with(store, "nightly", paused=False)


def test_a_builtin_can_be_patched_and_a_name_deleted(monkeypatch):
    home = importlib.import_module("durable_flow.worker._command")
    with mock.patch("durable_flow.worker.print") as replacement:
        assert home.print is replacement
    assert not hasattr(home, "print")

    with monkeypatch.context() as patch:
        patch.delattr("durable_flow.worker.run")
        assert not hasattr(home, "run")
    assert home.run is worker.run


@pytest.mark.parametrize("path", HOMES)
def test_no_class_or_function_names_the_private_module(path):
    attributes = vars(importlib.import_module(path))
    defined = [one for name, one in attributes.items() if name != "__annotate__"]  # Python 3.14
    named = [one for one in defined if inspect.isclass(one) or inspect.isfunction(one)]
    assert [one for one in named if one.__module__ == path] == []


@pytest.mark.parametrize(
    "kind", [Run, Worker, Completed, Blocked, Sleeping, Workflow, Limit, graph.Node]
)
def test_inspect_finds_the_source_of_a_class(kind):
    (definition,) = ast.parse(inspect.getsource(kind)).body
    assert definition.name == kind.__name__


def test_a_package_is_pickled_by_its_name():
    """cloudpickle pickles the modules that a function uses."""
    assert pickle.loads(pickle.dumps(schedule)) is schedule


def test_a_pickle_keeps_the_fields_that_a_release_lacks():
    values = [Retry(on=(OSError,)), Limit("mail", per_second=1, per_hour=9)]
    assert pickle.loads(pickle.dumps(values)) == values


def test_the_annotations_of_a_class_still_resolve():
    assert "durable" in typing.get_type_hints(Worker)


@pytest.mark.parametrize("release", [case_in_every_turn(RELEASES["ed5231d8"], "pickles")])
def test_pickles_go_to_a_process_of_a_release_and_back(release, checkout):
    program = "import pickle, sys; pickle.dump(pickle.load(sys.stdin.buffer), sys.stdout.buffer)"
    echoed = subprocess.check_output(
        [sys.executable, "-c", program],
        input=pickle.dumps(VALUES),
        env=checkout(release).environment(),
    )
    assert pickle.loads(echoed) == VALUES
