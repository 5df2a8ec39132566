"""The standby: a process that has imported the application before a replacement is needed."""

import re
import signal
import sys

import pytest
from supervised import is_alive, wait_for_end

from durable_core import Finished

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="a supervisor needs POSIX"),
]

WAITS = "waits to replace a process"

APPLICATION = """
import os, signal, time
from pathlib import Path
from troubled_jobs import hangs, quick, slow

signal.signal(signal.SIGTERM, lambda *_: None)
signal.signal(signal.SIGUSR1, lambda *_: Path(f"signalled-{os.getpid()}").touch())
if Path("broken").exists():
    raise RuntimeError("half deployed")
while Path("slow-import").exists():
    time.sleep(0.02)

def observe(store):
    Path(f"observed-{os.getpid()}").touch()
    return lambda event: None
"""


@pytest.fixture
def project(project):
    (project.folder / "application.py").write_text(APPLICATION)
    project.module = "application"
    return project


def wait_for_standby(running, times=1):
    running.wait_for(WAITS, times)
    return int(re.findall(rf"standby \(pid (\d+)\) {WAITS}", running.log)[times - 1])


@pytest.mark.parametrize(
    ("limit", "job"),
    [("--max-runs 1", "quick"), ("--kill-after 0", "hangs")],
)
def test_the_queue_does_not_wait_for_an_import(project, limit, job):
    with project.worker(f"{limit} -c 1 --observer application:observe") as running:
        standby = wait_for_standby(running)
        assert not (project.folder / f"observed-{standby}").exists()
        (project.folder / "slow-import").touch()  # no import ends from here on
        project.enqueue(job, "last")
        project.enqueue("slow", "next")
        assert project.wait_for_run("next") == standby
        assert running.workers(2) == {1: standby}
        assert (project.folder / f"observed-{standby}").exists()
    assert [(name, number) for name, _, number in project.runs] == [("last", "1"), ("next", "2")]


def test_the_standby_gets_signals_and_does_not_hold_up_a_shutdown(project):
    with project.worker("--processes 2 --max-runs 9 --grace 3600") as running:
        standby = wait_for_standby(running)
        running.process.send_signal(signal.SIGUSR1)
        project.wait_for_file(f"signalled-{standby}")
        assert running.stop() == 0
    assert not is_alive(standby)
    assert running.log.count(WAITS) == 1
    assert " ERROR " not in running.log


def test_a_standby_that_cannot_start_leaves_the_worker_running(project):
    with project.worker("--max-runs 2") as running:
        standby = wait_for_standby(running)
        (project.folder / "broken").touch()
        project.enqueue("quick", *"ab")
        running.wait_for("RuntimeError: half deployed", 4)
        project.enqueue("quick", "c")
        assert project.outcome("quick/c") == Finished("c")
        assert project.pids("c") == [standby]
        (project.folder / "broken").unlink()
        standby = wait_for_standby(running, 2)
        running.process.kill()
        wait_for_end([standby])
