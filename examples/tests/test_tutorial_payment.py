"""The second tutorial's commands print what it shows, with its files saved in their order."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from examples.tests.terminal import output_until, pattern

TEXT = (Path(__file__).parents[2] / "docs/tutorial/failed-payment.md").read_text("utf-8")
BLOCKS = re.findall(r"^```(python|console)\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE)

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(at_root, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DURABLE_URL", re.search(r"export DURABLE_URL=(\S+)", TEXT)[1])
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)


def save(code):
    Path(re.match(r"# (\w+\.py)", code)[1]).write_text(code)


def output_of(command):
    return subprocess.run(
        shlex.split(command),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
    ).stdout


def follow(command, *shown):
    if command.startswith("durable worker"):
        printed = output_until(command, shown[-1], kills=False)
    else:
        printed = output_of(command).splitlines()
    assert shown or not printed
    unread = iter(printed)
    for line in shown:
        assert any(re.fullmatch(pattern(line), one) for one in unread), (line, printed)


def test_the_tutorial_from_its_first_file_to_the_recovery():
    for kind, block in BLOCKS:
        if kind == "python":
            save(block)
        else:
            for exchange in block.split("$ ")[1:]:
                follow(*exchange.splitlines())


def test_its_test_finds_a_refund_below_the_charge():
    for kind, block in BLOCKS:
        if kind == "python":
            save(re.sub(r'( +saga\.undo\("refund".*\n)((?: {12}.*\n)+)', r"\2\1", block))
    assert "step 'charge' has its effect, the reply is lost" in output_of("pytest -k Ada")
