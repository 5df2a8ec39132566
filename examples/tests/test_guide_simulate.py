"""Runs the files of docs/how-to/testing.md under pytest, as they stand and with a mistake."""

import os
import re
import subprocess
import sys

import pytest

from examples.tests.pages import GUIDE

pytestmark = pytest.mark.slow

PAGE = (GUIDE / "testing.md").read_text("utf-8")


def run_pytest(folder, page, selected):
    (folder / "services.py").write_text("class Declined(Exception): ...\nbank = mailer = None\n")
    for code, name in re.findall(r"```python\n(# (\w+\.py).*?)```", page, re.DOTALL):
        with (folder / name).open("a") as file:
            file.write(code)
    options = ["-p", "asyncio", "--asyncio-mode=auto", "-k", selected]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=folder,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


def test_both_scenarios_pass(tmp_path):
    assert " 2 passed" in run_pytest(tmp_path, PAGE, "booking")


def test_an_undo_below_the_charge_gives_the_message_of_the_guide(tmp_path):
    swapped = re.sub(r"( +saga\.undo.*\n)(.*\n)", r"\2\1", PAGE)
    output = run_pytest(tmp_path, swapped, "test_booking")
    (shown,) = re.findall(r"```text\n(.*?)```", PAGE, re.DOTALL)
    for line in shown.splitlines():
        assert line.removesuffix("...") in output


def test_a_payout_in_an_ordinary_step_is_found(tmp_path):
    output = run_pytest(tmp_path, PAGE.replace("saga.finish(", "run.step("), "test_booking")
    assert "assert (0, 500) == (0, 0)" in output


def test_only_the_second_scenario_finds_a_booking_that_fails_with_its_mail(tmp_path):
    output = run_pytest(tmp_path, PAGE.replace("suppress(StepFailed)", "suppress()"), "booking")
    assert "FAILED test_shop.py::test_a_booking_stands" in output
    assert " 1 passed" in output
