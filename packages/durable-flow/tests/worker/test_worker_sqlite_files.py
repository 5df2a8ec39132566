"""The worker command on SQLite, with jobs that fork, change their folder or read the files."""

import os
import sqlite3
import sys
from contextlib import closing
from datetime import timedelta

import pytest
from supervised import PATIENCE, supervised

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow import BlockingClient

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        sys.platform != "linux", reason="--preload and the check of the -wal file need Linux"
    ),
]

WAIT = timedelta(seconds=PATIENCE)

SHOP = """
import asyncio, contextlib, multiprocessing, pathlib, shutil, tempfile, threading, time
from durable_flow import BlockingClient

client = BlockingClient("sqlite:///data/shop.db")
audit = BlockingClient("sqlite:///data/audit.db")

@client.job(name="mail")
def mail(): ...

def enqueue(key):
    mail.options(key=key).delay()

@client.job(name="render")
def render():
    with multiprocessing.get_context("fork").Pool(4) as pool:
        pool.map(enqueue, range(20))

@client.job(name="build")
def build():
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        enqueue("built")
        audit.start("entry/built", None)

@client.job(name="archive")
def archive():
    shutil.make_archive("backup", "tar", "data")

@client.job(name="wait")
async def wait():
    pathlib.Path("runs").touch()
    await asyncio.Event().wait()

@client.job(name="leave")
async def leave():
    threading.Thread(target=time.sleep, args=(3600,), daemon=False).start()
    await wait()

@client.job(name="hang")
def hang():
    pathlib.Path("runs").touch()
    time.sleep(3600)
"""


@pytest.fixture
def data(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


def worker(data, options=""):
    command = [sys.executable, "-W", "ignore", "-m", "durable_flow.worker", "shop"]
    return supervised(data.parent, [*command, "--store", "data/shop.db", *options.split()])


def run_job(data, job):
    with BlockingClient(data / "shop.db") as client:
        client.start(job, {})
        assert client.result(job, wait=WAIT) == Finished(None)


def check_is_whole(data):
    with closing(sqlite3.connect(data / "shop.db")) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_the_processes_of_a_pool_enqueue_jobs(data):
    with worker(data, "--preload") as running:
        run_job(data, "render/1")
        with BlockingClient(data / "shop.db") as client:
            for key in range(20):
                assert client.result(f"mail/{key}", wait=WAIT) == Finished(None)
        assert running.stop() == 0
    check_is_whole(data)


def test_a_job_that_changes_its_folder_keeps_the_files_of_all_clients(data):
    with worker(data) as running:
        run_job(data, "build/1")
        assert running.stop() == 0
    for file, workflow in ("shop.db", "mail/built"), ("audit.db", "entry/built"):
        with BlockingClient(data / file) as client:
            assert client.status(workflow) is not None


@pytest.mark.parametrize("options", ["", "--processes 2"])
def test_the_command_exits_with_an_error_when_its_log_is_deleted(data, options):
    with worker(data, options) as running:
        run_job(data, "mail/before")
        if "--processes" in options:
            running.workers(2)
        os.unlink(data / "shop.db-wal")
        os.unlink(data / "shop.db-shm")
        assert running.wait() == 1
        assert "was removed or replaced" in running.log.splitlines()[-1]
    with BlockingClient(data / "shop.db") as client:
        assert client.result("mail/before") == Finished(None)
    check_is_whole(data)


@pytest.mark.parametrize(("job", "grace"), [("wait", 600), ("hang", 0), ("leave", 0)])
def test_a_worker_without_a_free_slot_exits_too(data, job, grace):
    with worker(data, f"--concurrency 1 --option lease=3 --grace {grace}") as running:
        with BlockingClient(data / "shop.db") as client:
            client.start(f"{job}/1", {})
        wait_until((data.parent / "runs").exists, "the job runs", PATIENCE)
        os.unlink(data / "shop.db-shm")
        assert running.wait() == 1


def test_a_restarted_worker_runs_what_was_enqueued_after_an_archive(data):
    with BlockingClient(data / "shop.db") as client:
        client.start("archive/1", {})
    with worker(data) as running:
        running.wait_for("archive/1: finished")
        with BlockingClient(data / "shop.db") as client:
            client.connect()  # whose close deletes the log, because the worker has no locks
        assert running.wait() == 1
        assert "has read or copied the database's files" in running.log
    with worker(data) as running:
        run_job(data, "mail/after")
        assert running.stop() == 0
    check_is_whole(data)
