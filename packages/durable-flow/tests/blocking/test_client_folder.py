"""A blocking client with a relative path keeps its SQLite file when the process changes folder."""

import asyncio
import os
import subprocess
from contextlib import chdir, nullcontext
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, Finished, serve, workflow

URL = "sqlite:///shop.db"
MINUTE = timedelta(minutes=1)

forks = pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no os.fork")
pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@pytest.fixture
def elsewhere(tmp_path):
    """An empty folder, while the working directory is another one."""
    here = tmp_path / ("50% off? #1" if os.name == "posix" else "50% off")
    other = tmp_path / "elsewhere"
    here.mkdir()
    other.mkdir()
    with chdir(here):
        yield other


def fork():
    subprocess.run(["true"], preexec_fn=os.setsid, check=True)


@forks
@pytest.mark.parametrize(
    "url",
    [URL, "shop.db", Path("shop.db"), "sqlite+pysqlite:///./shop.db", lambda: URL],
    ids=["url", "text", "path", "sqlalchemy", "function"],
)
def test_both_sides_of_a_fork_keep_the_file(elsewhere, url):
    """RUN-CLIENT-FOLDER"""
    with BlockingClient(url) as client:
        client.start("mail/before", None)
        with chdir(elsewhere):
            if not (child := os.fork()):
                try:
                    client.start("mail/child", None)
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            client.start("mail/parent", None)
        assert len(client.workflows()) == 3
    assert list(elsewhere.iterdir()) == []


def test_twin_a_closed_client_takes_the_new_folder(elsewhere):
    """As in tests that enter a folder each."""
    client = BlockingClient(URL)
    for folder in elsewhere, elsewhere.parent:
        with chdir(folder), client:
            assert client.start("mail/1", None).first
    assert list(Path().iterdir()) == []


@forks
def test_the_working_directory_may_be_deleted(elsewhere):
    with BlockingClient(URL) as client:
        client.start("mail/before", None)
        with chdir(elsewhere):
            elsewhere.rmdir()
            fork()
            assert client.status("mail/before") is not None


def test_twin_a_failed_opening_keeps_no_folder(elsewhere):
    (elsewhere / "data").mkdir()
    with BlockingClient("sqlite:///data/shop.db") as client:
        with pytest.raises(Misconfigured, match="does not exist"):
            client.connect()
        with chdir(elsewhere):
            client.connect()
    assert (elsewhere / "data" / "shop.db").exists()


@pytest.mark.parametrize("url", ["sqlite:///:memory:", "sqlite:///file:shop", f"{URL}?mode=ro"])
def test_twin_a_url_that_names_no_file_is_still_refused(elsewhere, url):
    with BlockingClient(url) as client, pytest.raises(Misconfigured):
        client.connect()


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("worker_is_elsewhere", [False, True], ids=["job", "twin-test"])
async def test_a_job_that_first_uses_the_client_enqueues_in_its_workers_file(
    elsewhere, is_async, worker_is_elsewhere
):
    """RUN-CLIENT-FOLDER: either the job changes the folder, or a test did before its worker."""
    client = BlockingClient(URL)

    @client.job(name="mail")
    def mail() -> str:
        return "sent"

    def enqueue() -> None:
        with chdir(elsewhere):
            mail.options(key=1).delay()

    async def enqueue_async() -> None:
        with chdir(elsewhere):
            await mail.options(key=1).adelay()

    @workflow
    async def build(run) -> None:
        await run.step("build", enqueue_async if is_async else enqueue)

    try:
        with chdir(elsewhere) if worker_is_elsewhere else nullcontext():
            async with serve(URL, build, mail.workflow) as store:
                await build.start(store, 1)
                assert await build.result(store, 1, wait=MINUTE) == Finished(None)
                assert await mail.workflow.status(store, 1) is not None
    finally:
        await asyncio.to_thread(client.close)
