"""The worker command under launchers and service managers, with real processes."""

import os
import shutil
import signal
import sys
import uuid
import zipapp
from pathlib import Path

import pytest
from supervised import PATIENCE, supervised

import durable_flow
from durable_conformance.servers._server import wait_until
from durable_core import Finished

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="process groups need POSIX"),
]

# The second signal of a request comes when the worker is ending.
FORWARDING = """
import atexit, contextlib, signal

@contextlib.contextmanager
def observe(store):
    yield print
    signal.raise_signal(signal.SIGTERM)
    print("the observer is closed")

atexit.register(signal.raise_signal, signal.SIGTERM)

async def stop(run):
    signal.raise_signal(signal.SIGTERM)
"""


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_two_signals_of_one_request_leave_a_job_its_grace_period(project, options):
    project.enqueue("slow", "a")
    with project.worker(f"--grace 600 {options}") as running:
        project.wait_for_run("a")
        running.process.send_signal(signal.SIGINT)
        running.process.send_signal(signal.SIGTERM)
        running.wait_for("the shutdown waits up to 600 s for slow/a")
        project.release()
        assert running.wait() == 0
    assert project.client.result("slow/a") == Finished("a")
    assert "signal 2" not in running.log


def test_sighup_after_sigterm_to_every_process_leaves_a_job_its_grace_period(project):
    project.enqueue("slow", "a")
    with project.worker("--grace 600 --processes 1") as running:
        pids = {running.process.pid, project.wait_for_run("a")}
        for pid in pids:
            os.kill(pid, signal.SIGTERM)
        running.wait_for("the shutdown waits up to 600 s for slow/a")
        for pid in pids:
            os.kill(pid, signal.SIGHUP)
        project.release()
        assert running.wait() == 0
    assert project.client.result("slow/a") == Finished("a")


def test_a_thread_that_ends_after_the_grace_period_is_recorded_and_logged_so(project):
    project.enqueue("slow", "a")
    with project.worker("--grace 0") as running:
        project.wait_for_run("a")
        running.process.terminate()
        running.wait_for("the shutdown waits")
        project.release()
        assert running.wait() == 0
    assert "run again" not in running.log
    with project.worker(""):
        assert project.outcome("slow/a") == Finished("a")
    assert len(project.runs) == 1


def test_a_signal_that_is_forwarded_late_does_not_kill_the_command(tmp_path, project):
    project.client.start("stop/1")
    (tmp_path / "flows.py").write_text(FORWARDING)
    program = (
        "import sys; from durable_flow import worker; "
        "from durable_flow.runtime.worker._shutdown import late_signals; "
        "late_signals._LATE = 600; sys.exit(worker.main())"
    )
    options = ["flows:stop", "--store", "shop.db", "--observer", "flows:observe"]
    with supervised(tmp_path, [sys.executable, "-c", program, *options]) as running:
        assert running.wait() == 0
    assert "the observer is closed" in running.log


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_job_whose_program_has_the_signal_too_runs_again(project, options):
    project.enqueue("converts", "a")
    with project.worker(options) as running:
        os.killpg(os.getpgid(project.wait_for_run("a")), signal.SIGTERM)
        running.wait_for("raised CalledProcessError after the signal to stop")
        if not options:
            assert running.wait() == 0
            with project.worker(options):
                project.outcome("converts/a")
        assert project.outcome("converts/a") == Finished(None)
    assert len(project.runs) == 2


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /dev/shm")
def test_the_shared_memory_of_a_killed_process_is_removed(project):
    name = f"durable-{uuid.uuid4().hex}"
    project.enqueue("shares", name)
    with project.worker("--processes 1"):
        project.wait_for_run(name)
        wait_until(lambda: not Path("/dev/shm", name).exists(), "it is removed", PATIENCE)


def test_processes_start_from_a_zip_application(tmp_path):
    source = tmp_path / "app"
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(Path(durable_flow.__file__).parent, source / "durable_flow", ignore=ignored)
    (source / "flows.py").write_text("async def idle(run): ...")
    zipapp.create_archive(source, tmp_path / "app.pyz", main="durable_flow.worker:main")
    options = ["flows:idle", "--store", "shop.db", "--processes", "1"]
    with supervised(tmp_path, [sys.executable, "app.pyz", *options]) as running:
        running.workers(1)
        assert running.stop() == 0
    assert "has stopped" in running.log
