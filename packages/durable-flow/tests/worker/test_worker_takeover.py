"""`--takeover-after`. The lease is ten minutes, so what resumes here has been taken over."""

import asyncio
import os
import signal
import sys
import time
from contextlib import ExitStack
from datetime import timedelta

import pytest
from supervised import FORK, PATIENCE, wait_for_end
from troubled import Project

from durable_conformance import servers
from durable_conformance.memory import MemoryDurable
from durable_core.errors import Misconfigured
from durable_flow import worker
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, start
from durable_flow.runtime.worker._processes.messages import Channel, Held
from durable_flow.runtime.worker._processes.takeover import Takeover

pytestmark = pytest.mark.skipif(os.name != "posix", reason="the supervisor needs Linux or macOS")

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this feature")
LEASE = "--option lease=600"


@pytest.fixture
def project(request, tmp_path):
    with ExitStack() as stack:
        if getattr(request, "param", "redis") == "redis":
            url = stack.enter_context(servers.redis()).url
        else:
            address = stack.enter_context(servers.shared("postgres"))
            url = stack.enter_context(servers.fresh_database(address))
        yield Project(tmp_path, stack.enter_context(BlockingClient(url)), url, "takeover_jobs")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("project", "flags"),
    [("postgres", ""), ("redis", f"--queues mail,default {FORK}")],
    indirect=["project"],
)
def test_the_workflows_of_a_dead_process_resume_after_the_duration(project, flags):
    """RUN-COMMAND-TAKEOVER"""
    jobs = {f"job{number}": "plain" for number in range(25)} | {"print": "limited"}
    for name, job in (*jobs.items(), ("pay", "counted"), ("cancelled", "plain")):
        project.enqueue(job, name)
    with project.worker(f"--takeover-after 2s {LEASE} {flags}") as running:
        (pid,) = {project.wait_for_run(name) for name in (*jobs, "pay", "cancelled")}
        killed_at = time.monotonic()
        os.kill(pid, signal.SIGKILL)
        project.client.cancel("plain/cancelled")
        for name, job in jobs.items():
            assert project.outcome(f"{job}/{name}").value >= killed_at + 2
        assert "AttemptLost" in project.outcome("counted/pay").reason
        assert project.outcome("plain/cancelled")
        assert running.stop() == 0
    assert {len(project.pids(name)) for name in jobs} == {2}
    assert len(project.pids("pay")) == 1


@pytest.mark.slow
@on_linux
def test_a_subprocess_with_its_own_session_ends_first(project):
    """RUN-COMMAND-TAKEOVER"""
    project.enqueue("leaves_daemon", "convert")
    with project.worker(f"--takeover-after 0 --processes 2 {LEASE}") as running:
        running.workers(2)
        os.kill(project.wait_for_run("convert"), signal.SIGKILL)
        running.wait_for("--takeover-after waits for pid")
        project.release()
        assert project.outcome("leaves_daemon/convert").value is True


@pytest.mark.slow
def test_a_takeover_outlasts_the_process_that_was_to_make_it(project):
    """RUN-COMMAND-TAKEOVER"""
    project.enqueue("plain", "lost")
    with project.worker(f"--takeover-after 0s --processes 2 {LEASE} {FORK}") as running:
        first = project.wait_for_run("lost")
        (second,) = set(running.workers(2).values()) - {first}
        os.kill(second, signal.SIGSTOP)
        os.kill(first, signal.SIGKILL)
        running.workers(3)
        os.kill(second, signal.SIGKILL)
        assert project.outcome("plain/lost").value


@pytest.mark.slow
def test_a_job_that_kills_its_process_twice_waits_for_its_lease(project):
    """RUN-COMMAND-TAKEOVER: a job that is lost later is taken over first."""
    project.enqueue("kills", "bomb")
    with project.worker(f"--takeover-after 0s {LEASE} {FORK}"):
        wait_for_end([project.wait_for_run("bomb", 2)])
        project.enqueue("plain", "later")
        os.kill(project.wait_for_run("later"), signal.SIGKILL)
        assert project.outcome("plain/later").value
    assert len(project.pids("bomb")) == 2


@pytest.mark.slow
def test_twin_without_the_flag_a_workflow_waits_for_its_lease(project):
    project.enqueue("plain", "lost")
    with project.worker(f"--processes 1 {LEASE} {FORK}") as running:
        os.kill(project.wait_for_run("lost"), signal.SIGKILL)
        running.workers(2)
        assert project.client.result("plain/lost", wait=timedelta(seconds=1)) is None


@pytest.mark.slow
def test_a_duration_above_the_lease_is_refused_with_advice_that_works(project):
    with project.worker("--takeover-after 2s --option lease=2") as running:
        running.wait_for("as with --option lease=4s")
        assert running.wait() == 1
    project.enqueue("plain", "lost")
    with project.worker(f"--takeover-after 2s --option lease=4s {FORK}") as running:
        os.kill(project.wait_for_run("lost"), signal.SIGKILL)
        assert project.outcome("plain/lost").value
    assert "--takeover-after" not in running.log


@pytest.mark.parametrize("seconds", [-1, "5s", True, float("nan")])
def test_a_bad_duration_is_refused(seconds):
    with pytest.raises(Misconfigured, match="--takeover-after must be between"):
        worker.run(["takeover_jobs"], takeover_after=seconds)


async def test_a_turn_that_is_taken_over_counts_as_lost_once():
    """RUN-COMMAND-TAKEOVER: the second order finds that the turn has ended."""
    store, patience = MemoryDurable(), timedelta(seconds=PATIENCE)
    await start(store, "order/1")
    (lost,) = await store.begin(patience, patience)
    due = lost.delivery.due.isoformat()
    order = Held("order/1", lost.holder.token, lost.delivery.receipt, 1, due, PATIENCE)
    reading, writing = os.pipe()
    with open(reading, "rb"), open(writing, "wb"):  # noqa: ASYNC230
        channel = Channel(writing, reading)
        takeover = Takeover(Worker(store), channel)
        turns = []
        for _ in range(2):
            takeover.end(order)
            while not channel.orders.read():  # noqa: ASYNC110
                await asyncio.sleep(0)
            turns += await store.begin(timedelta(milliseconds=1), patience)
    assert [(turn.delivery.attempt, turn.delivery.lapses) for turn in turns] == [(2, 1)]
