"""A subclass of `Conformance` may still use the former name of a case."""

import subprocess
import sys

import pytest

OLD = "test_DUR_FINISH_UNREAD_without_seen_it_does_not_look"
NEW = "test_DUR_FINISH_UNREAD_finish_without_seen_ignores_unread_messages"
CLASSES = f"""
from durable_conformance import Conformance

class TestPlain(Conformance):
    pass

class TestOverriding(Conformance):
    def {OLD}(self, record_property):
        Conformance.{OLD}(self, record_property)

assert callable(Conformance.{OLD})
"""


@pytest.mark.slow
def test_the_case_runs_once_and_an_override_still_replaces_it(tmp_path):
    (tmp_path / "test_mine.py").write_text(CLASSES)
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "test_mine.py"]
    listed = subprocess.check_output(command, cwd=tmp_path, text=True).splitlines()
    assert [line for line in listed if line.endswith((OLD, NEW))] == [
        f"test_mine.py::TestPlain::{NEW}",
        f"test_mine.py::TestOverriding::{OLD}",
    ]
