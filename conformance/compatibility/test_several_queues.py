"""A worker of several queues beside a worker of 0.10, which serves one of them."""

import asyncio
import os
import subprocess
import sys
from datetime import timedelta

import pytest

import durable_core
from conformance.compatibility import dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import RELEASES
from durable_core import Finished, Worker, result, start, status

RELEASE = RELEASES["0252e873"]
CASES = [
    case_in_turn(RELEASE, f"queues-{store}", store) for store in ("sqlite", "postgres", "redis")
]
WAIT = timedelta(seconds=90)
OLD_WORKER = """
import os
from durable_flow import Run, workflow

@workflow
async def mail(run: Run) -> list[int]:
    other = await run.child("attach", "attachment/1", None, returns=int, queue="reports")
    return [os.getpid(), other]
"""


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_it_takes_what_was_put_back_and_each_wakes_the_other(
    release, store, checkout, tmp_path, monkeypatch
):
    is_full, may_end, was_put_back = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def report(run):
        is_full.set()
        await run.step("write", may_end.wait, returns=bool)

    async def attachment(run):
        return os.getpid()

    async def put_back(view, turn):
        await real_put_back(view, turn)
        was_put_back.set()

    (tmp_path / "mails.py").write_text(OLD_WORKER)
    environment = checkout(release).environment()
    with dumps.empty(store) as url:
        async with durable_core.open(url) as durable:
            real_put_back = type(durable).put_back
            monkeypatch.setattr(type(durable), "put_back", put_back)
            worker = Worker(durable, queues=["mail", "reports"], limit=1)
            async with worker.running([report, attachment]):
                await start(durable, "report/1", queue="reports")
                await is_full.wait()
                await start(durable, "mail/1", queue="mail", ahead=timedelta(hours=1))
                await was_put_back.wait()
                command = ["-m", "durable_flow.worker", "mails", "-Q", "mail", "--store", url]
                old = await asyncio.create_subprocess_exec(
                    sys.executable, *command, cwd=tmp_path, env=environment
                )
                try:
                    while not await status(durable, "attachment/1"):
                        assert old.returncode is None
                        await asyncio.sleep(0.05)
                    may_end.set()
                    outcome = await result(durable, "mail/1", wait=WAIT)
                finally:
                    old.terminate()
                    await old.wait()
    assert outcome == Finished([old.pid, os.getpid()])


@pytest.mark.parametrize(("release", "store"), CASES[:1])
def test_a_store_of_that_release_refuses_several_queues(release, store, checkout, tmp_path):
    (tmp_path / "mails.py").write_text(OLD_WORKER)
    command = [sys.executable, "-m", "durable_flow.worker", "mails", "--queues=mail,reports"]
    environment = checkout(release).environment(f"durable-{store}")
    with dumps.empty(store) as url:
        ended = subprocess.run(
            [*command, "--store", url],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
    assert ended.returncode == 1
    assert "run a worker for each queue" in ended.stderr
