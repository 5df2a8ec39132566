"""What an import of the runtime loads, and what it does not."""

import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from tuning import ENGINE

import durable_core
import durable_flow
from durable_flow import runtime

OUTER = {"durable_flow.runtime.worker", f"{ENGINE}.passes", "durable_flow.runtime.events"}


def loaded(program: str) -> set[str]:
    """Give the modules that a fresh interpreter holds after a program."""
    answer = subprocess.run(
        [sys.executable, "-c", f"{program}; import sys; print(*sys.modules)"],
        capture_output=True,
        text=True,
        check=True,
    )
    return set(answer.stdout.split())


def test_a_program_that_only_starts_workflows_loads_no_engine() -> None:
    assert ENGINE not in loaded("from durable_flow.runtime import open, result, start")


def test_the_inner_ring_does_not_load_the_outer_one() -> None:
    """A body and a handler load what they need, and no more."""
    assert not OUTER & loaded("from durable_flow.runtime import Retry, Run, start")


def test_the_inner_ring_loads_nothing_dear() -> None:
    """What only some programs need is imported when they ask for it."""
    dear = "importlib.metadata graphlib decimal urllib.parse sqlite3 typing_extensions"
    assert not set(dear.split()) & loaded("from durable_flow.runtime import Run, start")


@pytest.mark.slow
@pytest.mark.parametrize("module", ["durable_flow.runtime", "durable_flow.runtime.worker"])
def test_the_library_needs_nothing_but_the_standard_library(module: str) -> None:
    """Without the installed distributions on the path, the package imports as it is."""
    sources = [str(Path(package.__file__).parents[1]) for package in (durable_core, durable_flow)]
    subprocess.run(
        [
            sys.executable,
            "-I",
            "-S",
            "-c",
            f"import sys; sys.path += {sources!r}; from {module} import *",
        ],
        check=True,
    )


@pytest.mark.slow
def test_every_name_is_listed_before_its_first_use() -> None:
    loaded(
        "import durable_flow.runtime as runtime; "
        "assert set(runtime.__all__) <= set(dir(runtime)); "
        "assert 'start' not in vars(runtime); "
        "from durable_flow.runtime import *; "
        "assert set(runtime.__all__) <= set(globals())"
    )


def test_the_runtime_has_every_name_of_core() -> None:
    """A program moves to the full engine by one replacement of text."""
    assert set(durable_core.__all__) <= set(runtime.__all__)


def test_an_unknown_name_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match=r"'durable_flow\.runtime' has no attribute 'strat'"):
        _ = runtime.strat


def test_a_name_that_is_first_used_under_a_patch_is_the_real_one_afterwards() -> None:
    real = runtime.start
    with mock.patch("durable_flow.runtime.client.start") as replacement:
        assert runtime.start is replacement
    assert runtime.start is real


IN_THREADS = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor

import durable_flow.runtime

statements = sys.argv[1:]
together = threading.Barrier(len(statements))

def run(statement):
    together.wait()
    exec(statement, {})

sys.setswitchinterval(1e-5)
with ThreadPoolExecutor(len(statements)) as threads:
    list(threads.map(run, statements))
"""


@pytest.mark.slow
def test_threads_may_import_at_once() -> None:
    names = "start signal Run Worker tell resume checkpoint set_limits Retry keys codec codec"
    statements = [f"from durable_flow.runtime import {name}" for name in names.split()]
    statements += 2 * ["from durable_flow.runtime.history.starts import StartOptions"]
    statements += ["from durable_flow.runtime.execution.replay_check import replay"]
    subprocess.run([sys.executable, "-c", IN_THREADS, *statements], check=True, timeout=120)
