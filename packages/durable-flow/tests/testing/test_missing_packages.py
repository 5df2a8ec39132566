"""The test tools need both flow and the kit, and each says so where the other is missing."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import durable_conformance
import durable_conformance.testing
import durable_core
import durable_flow
import durable_flow.testing

TOOLS = sorted({*durable_flow.testing.__all__} - {"ManualClock", "MemoryDurable"})


def run_with(packages, script, *other_folders):
    """Runs a Python that can import only the standard library and some packages."""
    folders = [Path(package.__path__[0]).parent for package in packages]
    environment = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join(map(str, [*folders, *other_folders])),
    }
    command = [sys.executable, "-S", "-P", "-c", script]
    return subprocess.run(command, env=environment, capture_output=True, text=True)


def test_both_modules_have_the_same_objects():
    def exports_of(module):
        return {name: getattr(module, name) for name in module.__all__}

    assert exports_of(durable_conformance.testing) == exports_of(durable_flow.testing)
    assert not hasattr(durable_conformance.testing, "simulated")


def test_without_flow_the_store_and_the_clock_work_and_each_tool_says_what_to_install():
    script = f"""
from durable_conformance.testing import ManualClock, MemoryDurable

MemoryDurable(clock=ManualClock())
for name in {TOOLS}:
    try:
        exec(f"from durable_conformance.testing import {{name}}")
    except ModuleNotFoundError as error:
        print(name, "install durable-flow" in str(error))
"""
    done = run_with([durable_core, durable_conformance], script)
    assert done.stdout.splitlines() == [f"{name} True" for name in TOOLS], done.stderr


@pytest.mark.parametrize(
    ("installed", "broken"),
    [(durable_conformance, "durable_flow"), (durable_flow, "durable_conformance")],
)
def test_another_missing_module_is_not_hidden(installed, broken, tmp_path):
    (tmp_path / f"{broken}.py").write_text("import some_dependency")
    done = run_with([durable_core, installed], f"import {installed.__name__}.testing", tmp_path)
    assert "No module named 'some_dependency'" in done.stderr.splitlines()[-1]


def test_without_the_kit_flow_says_what_to_install():
    done = run_with([durable_core, durable_flow], "import durable_flow.testing")
    assert "install durable-conformance" in done.stderr.splitlines()[-1]
