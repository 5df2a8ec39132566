"""`--engine=kernel` runs the promises, and its list of failures names tests that exist."""

import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from conformance.repository.engines import FAILURES, expected_failures

ROOT = Path(__file__).parents[2]
TESTS = ROOT / "packages/durable-core/tests"
CAUSES = (
    "A deliberate break: ",
    "Better now: ",
    "Pins the other engine: ",
    "Not built yet: ",
    "Unexplained",
)

# These wait for no real time. Some of their tests are listed.
QUICK = [
    "engine/steps/test_refusals.py",
    "engine/steps/test_step_groups.py",
    "hooks/test_attempt_hook.py",
    "hooks/test_note_hook.py",
    "hooks/test_wait_hook.py",
    "run/test_cases.py",
    "run/test_children.py",
    "run/test_children_options.py",
    "run/test_each.py",
    "run/test_first_mistakes.py",
    "run/test_patch_in_cleanup.py",
    "run/test_step_failures.py",
    "run/test_step_parse.py",
    "run/test_step_retry_on.py",
    "run/test_step_unstorable.py",
    "run/test_versioning.py",
    "run/test_wait_message.py",
]


@cache
def source_of(file):
    return (ROOT / file).read_text("utf-8") if (ROOT / file).exists() else ""


def exists(line):
    file, *_, name = line.partition("[")[0].split("::")
    source = source_of(file)
    return bool(source) if file.endswith(".md") else f"def {name}(" in source


def test_each_listed_test_exists_and_has_a_cause():
    causes = expected_failures()
    assert [line for line in causes if not exists(line)] == [], f"change {FAILURES.name}"
    assert [cause for cause in set(causes.values()) if not cause.startswith(CAUSES)] == []


def test_the_fixture_chooses_the_engine_of_other_processes_too(new_engine):
    script = "from durable_core import _seam; print(type(_seam.new_engine).__name__)"
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "Kernel\n"


@pytest.mark.slow
def test_a_quick_part_of_the_promises_holds_on_the_kernel():
    command = [sys.executable, "-m", "pytest", "-q", "-pno:cacheprovider", "--engine=kernel"]
    files = [str(TESTS / file) for file in QUICK]
    ran = subprocess.run([*command, *files], cwd=ROOT, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout
    assert " xfailed" in ran.stdout
