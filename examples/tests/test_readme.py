"""The program of README.md does what stands below it, kill included."""

import re
import signal
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

TEXT = (Path(__file__).parents[2] / "README.md").read_text()


@pytest.mark.slow
def test_the_first_program_goes_on_after_kill_9(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What it prints before and after is what the page shows."""
    monkeypatch.chdir(tmp_path)
    program, shown = (
        re.findall(rf"^```{kind}\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE)[0]
        for kind in ("python", "console")
    )
    Path("shop.py").write_text(program.replace("seconds=5", "seconds=1"))
    killed = subprocess.Popen([sys.executable, "shop.py"], stdout=subprocess.PIPE, text=True)
    assert killed.stdout is not None
    before = killed.stdout.readline()
    with closing(sqlite3.connect("shop.db")) as file:
        while ("charge",) not in list(file.execute("SELECT key FROM workflow_checkpoint")):
            time.sleep(0.01)  # the card was charged, and that is not saved yet
    killed.send_signal(signal.SIGKILL)
    assert killed.communicate(timeout=60)[0] == ""
    after = subprocess.run(
        [sys.executable, "shop.py"], stdout=subprocess.PIPE, text=True, timeout=60, check=True
    ).stdout
    assert [before, after] == re.findall(r"^[^$].*\n", shown, re.MULTILINE)


@pytest.mark.slow
def test_ctrl_c_ends_the_first_program_without_a_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It says in one line what becomes of the workflow, which goes on at the next start."""
    monkeypatch.chdir(tmp_path)
    (program, *_) = re.findall(r"^```python\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE)
    Path("shop.py").write_text(program.replace("seconds=5", "seconds=1"))
    stopped = subprocess.Popen(
        [sys.executable, "shop.py"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert stopped.stdout is not None
    assert "charging" in stopped.stdout.readline()
    stopped.send_signal(signal.SIGINT)
    said = stopped.communicate(timeout=60)
    assert said == (
        "",
        "stopped by Ctrl+C: workflows that have not ended go on when a worker runs again\n",
    )
    assert stopped.returncode == 130
    after = subprocess.run(
        [sys.executable, "shop.py"], stdout=subprocess.PIPE, text=True, timeout=60, check=True
    ).stdout
    assert "on its way" in after
