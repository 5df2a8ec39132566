"""The subprocess of a step, when its worker is killed or forked."""

import os
import signal
import sys

import pytest
from preloaded import results_of, write_application
from supervised import PATIENCE, is_alive, wait_for_end

from durable_conformance.servers._server import wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="--preload and these commands need Linux"),
]

WITH_REPORT = """
import subprocess, uuid

# Only the first command waits. It gives up after some minutes, should the test fail.
COMMAND = '''
echo head
if mkdir first; then
    echo $$ > first/new; mv first/new first/pid
    for _ in $(seq 3000); do [ -e go ] && break; sleep 0.1; done
    echo late
fi
'''

@client.job(name="exports")
def exports(name: str) -> None:
    note(name)
    partial = Path(f"report.{uuid.uuid4()}")
    with partial.open("w") as file:
        subprocess.run(COMMAND, shell=True, stdout=file, check=True)
    partial.rename("report")
"""


def kill_worker_during_command(project):
    """Returns the pid of the command."""
    project.enqueue("exports", "a")
    pid = project.folder / "first/pid"
    wait_until(pid.exists, "the command runs", PATIENCE)
    [worker] = project.pids("a")
    os.kill(worker, signal.SIGKILL)
    return int(pid.read_text())


def test_a_supervisor_kills_the_subprocess_of_a_killed_worker(project):
    write_application(project, WITH_REPORT)
    with project.worker("--processes 1") as running:
        command = kill_worker_during_command(project)
        project.outcome("exports/a")
        assert not is_alive(command)
        assert running.stop() == 0


def test_a_subprocess_that_outlives_its_worker_spoils_no_renamed_file(project):
    write_application(project, WITH_REPORT)
    with project.worker(""):
        command = kill_worker_during_command(project)
        wait_for_end(project.pids("a"))
        with project.worker("") as running:
            project.outcome("exports/a")
            assert is_alive(command)
            (project.folder / "go").touch()
            wait_for_end([command])
            assert running.stop() == 0
    assert (project.folder / "report").read_text() == "head\n"


WITH_HELPER = """
import functools, subprocess

@functools.cache
def helper():
    return subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

@client.job(name="echoes")
def echoes(name: str) -> dict[str, int]:
    print(name, file=helper().stdin, flush=True)
    return {helper().stdout.readline().strip(): helper().pid}
"""


def test_a_subprocess_that_starts_at_first_use_is_not_shared(project):
    write_application(project, WITH_HELPER)
    with project.worker("--preload --max-runs 1 -c 1") as running:
        first, second = results_of(project, "echoes", "ab")
        assert running.stop() == 0
    assert first["a"] != second["b"]
    assert "WARNING" not in running.log
