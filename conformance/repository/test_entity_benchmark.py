"""The benchmark of entities runs: what it says is not a test's matter."""

import subprocess
import sys

import pytest


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
def test_both_forms_are_compared_with_the_loop() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.entities", "--rounds=1"]
    command += ["--messages=10", "--without-restate"]
    found = subprocess.check_output(command, text=True, timeout=300)
    assert "| CPU, times the loop's | `steps=False` | with steps |\n" in found
    assert "| Commits for a message | `steps=False` | loop | with steps |\n" in found
    assert found.count("\n| one key, behind 200 | ") == 2
    assert found.count("\n| an idle `ask` | ") == 2
