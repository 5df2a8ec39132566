"""The engine's own tests, with a monitoring tool's wrapper around each task."""

import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]


@pytest.mark.slow
@pytest.mark.timeout(1200)  # each case runs whole folders of tests
@pytest.mark.parametrize("folder", ["failures", "cancellation", "order"])
def test_the_tests_pass_under_a_wrapping_task_factory(folder, pytestconfig):
    command = [sys.executable, "-m", "pytest", "-q", "-pno:cacheprovider", "-pwrapping"]
    ran = subprocess.run(
        [*command, *map(str, sorted(TESTS.glob(f"*/{folder}")))],
        cwd=pytestconfig.rootpath,
        capture_output=True,
        text=True,
    )
    assert ran.returncode == 0, ran.stdout[-10_000:] + ran.stderr
