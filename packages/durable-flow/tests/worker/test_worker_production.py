"""A queue of healthy and troubled jobs, through recycling, kills and a restart."""

import sys

import pytest
from supervised import FORK, PATIENCE, wait_for_end
from troubled import Project

from durable_conformance.servers._server import wait_until
from durable_core import Failed, Finished
from durable_flow.blocking import BlockingClient

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="a supervisor needs POSIX"),
]

OPTIONS = f"--processes 2 -c 2 --max-runs 5 --max-memory 150MB --kill-after 0.2s {FORK}"
REASONS = {"hanging/h1": "TimeoutError", "hanging/h2": "TimeoutError", "crashing/c": "kills its"}


def test_healthy_jobs_finish_and_the_others_end_with_their_reason(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:
        project = Project(tmp_path, client, url, "production_jobs")
        early, late = [f"early{n}" for n in range(15)], [f"late{n}" for n in range(15)]
        project.enqueue("hanging", "h1")
        project.enqueue("leaking", "l1")
        project.enqueue("healthy", *early)
        with project.worker(OPTIONS) as first:
            for workflow in "hanging/h1", "leaking/l1", *(f"healthy/{name}" for name in early):
                project.outcome(workflow)
            project.enqueue("hanging", "h2")
            project.enqueue("healthy", *late[:5])
            project.wait_for_run("h2")
            assert first.stop() == 0
        before_restart = first.log
        project.enqueue("crashing", "c")
        project.enqueue("leaking", "l2")
        project.enqueue("healthy", *late[5:])
        with project.worker(f"{OPTIONS} --option lease=1.5") as second:
            for name in early + late:
                assert project.outcome(f"healthy/{name}") == Finished(name)
            for name in "l1", "l2":
                assert project.outcome(f"leaking/{name}") == Finished(name)
            for workflow, reason in REASONS.items():
                failed = project.outcome(workflow)
                assert isinstance(failed, Failed)
                assert reason in failed.reason
                report = tmp_path / f"{workflow.partition('/')[2]}.failed"
                wait_until(report.exists, f"on_failure of {workflow} has run", PATIENCE)
                assert reason in report.read_text()
                assert failed.reason.endswith(report.read_text())
            assert second.stop() == 0
    wait_for_end([pid for _, pid, _ in project.runs])
    assert len(list(tmp_path.glob("*.failed"))) == len(REASONS)
    # Only a crash makes its neighbours run twice, and none came before the restart.
    assert {len(project.pids(name)) for name in [*early, "l1", "h1", "h2"]} == {1}
    assert "is still running 0.2 s after its timeout" in before_restart
    assert "reached --max-runs" in before_restart
