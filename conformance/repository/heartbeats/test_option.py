"""`--heartbeats` moves the heartbeats of a test's workers, also in the processes that it starts."""

import json
import subprocess
import sys
from itertools import pairwise

import pytest

from conformance.compatibility.releases import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.own_heartbeats(reason="each test sets the option")]

TEST = """
import asyncio, pathlib, subprocess, sys
import pytest
from conformance.repository.heartbeats import first_renewals as program

{marker}
def test_renewals():
    here = str(asyncio.run(program.first_renewals()))
    # The child takes its parent's path, as with `multiprocessing`.
    child = "import runpy, sys; _, file, *sys.path = sys.argv; runpy.run_path(file, None, __name__)"
    command = [sys.executable, "-c", child, program.__file__, *sys.path]
    assert subprocess.check_output(command, text=True).strip() == here
    pathlib.Path(__file__).with_name("renewals.json").write_text(here)
"""

USUAL = range(20, 24)  # iterations of a millisecond between two ticks


def run_pytest(folder, *options, marker=""):
    (folder / "test_renewals.py").write_text(TEST.format(marker=marker))
    plugins = "--disable-plugin-autoload", "-pxdist.plugin", "-pconformance.repository.heartbeats"
    command = [sys.executable, "-m", "pytest", *plugins, *options, folder]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=200)


def gaps(folder, *options, marker=""):
    ran = run_pytest(folder, *options, marker=marker)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    renewals = json.loads((folder / "renewals.json").read_text())
    return [later - earlier for earlier, later in pairwise(renewals)]


@pytest.mark.parametrize(
    ("options", "expected"),
    [("--heartbeats=early -n1", [1, 2]), ("--heartbeats=late", range(100, 104))],
)
def test_the_mode_decides_how_far_apart_heartbeats_are(tmp_path, options, expected):
    assert set(gaps(tmp_path, *options.split())) <= set(expected)


def test_each_seed_has_its_own_moments(tmp_path):
    one, other = gaps(tmp_path, "--heartbeats=0"), gaps(tmp_path, "--heartbeats=1")
    assert one != other
    assert max(one + other) < min(USUAL)


def test_a_test_can_opt_out(tmp_path):
    marker = "@pytest.mark.own_heartbeats(reason='it measures them')"
    assert set(gaps(tmp_path, "--heartbeats=early", marker=marker)) <= set(USUAL)


def test_opting_out_needs_a_reason(tmp_path):
    ran = run_pytest(tmp_path, marker="@pytest.mark.own_heartbeats")
    assert ran.returncode == pytest.ExitCode.TESTS_FAILED
    assert "`own_heartbeats` needs `reason=`" in ran.stdout


def test_an_unknown_mode_is_refused(tmp_path):
    ran = run_pytest(tmp_path, "--heartbeats=soon")
    assert ran.returncode == pytest.ExitCode.USAGE_ERROR
    assert "'soon' is not early, late or a number" in ran.stderr
