"""The log calls only a job a job, although an ordinary step may be named "run" too."""

import asyncio
import logging
import signal
import threading
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from polling import until

from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Worker, start, tell

SHORT = timedelta(seconds=0.01)
ONCE = Retry(attempts=1)


class Subject:
    """Runs a function as a job, or as the step "run" of a workflow."""

    def __init__(self, is_job, bench, caplog):
        self.is_job = is_job
        self.name = "the job" if is_job else "step 'run'"
        self.store = MemoryDurable()
        self._bench = bench
        self._caplog = caplog

    @asynccontextmanager
    async def running(self, function, settings=(), **options):
        async def ordinary(run):
            await run.step("run", function, retry=ONCE, **options)

        body = ordinary
        if self.is_job:
            body = self._bench.declare(function, name="w", retry=ONCE, **options)
        await start(self.store, "w/1", {})
        worker = Worker(self.store, retry=ONCE, **{"grace": SHORT, **dict(settings)})
        task = asyncio.create_task(worker.run({"w": body}, signals=[signal.SIGTERM]))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])

    async def line_with(self, text):
        await until(lambda: any(text in line for line in self._caplog.messages))
        return next(line for line in self._caplog.messages if text in line)


@pytest.fixture(params=["step", "job"])
def subject(request, bench, caplog):
    caplog.set_level(logging.INFO, "durable_core")
    return Subject(request.param == "job", bench, caplog)


async def hang() -> None:
    await asyncio.Event().wait()


async def test_the_name_in_a_failure(subject):
    async with subject.running(hang, timeout=SHORT):
        line = await subject.line_with("took longer")
    if subject.is_job:
        assert "failed: TimeoutError: job 'w/1' took" in line
    else:
        assert "failed in step 'run': TimeoutError: step 'run' of workflow 'w/1' took" in line


async def test_the_name_in_a_refusal_of_the_stream(subject, monkeypatch):
    async def refuse(*_, **__):
        raise ValueError("cannot hold it")

    async def publish() -> None:
        tell("half done")

    monkeypatch.setattr(subject.store.checkpointer, "publish", refuse)
    async with subject.running(publish):
        assert subject.name in await subject.line_with("has published")


async def test_the_name_in_a_shutdown(subject):
    async def fail_after_signal() -> None:
        signal.raise_signal(signal.SIGTERM)
        await subject.line_with("the shutdown waits")
        raise OSError

    async with subject.running(fail_after_signal, {"grace": timedelta(minutes=1)}):
        assert subject.name in await subject.line_with("the shutdown waits")
        assert subject.name in await subject.line_with("after the signal to stop")


@pytest.mark.slow
async def test_the_name_in_an_overrun(subject):
    second = timedelta(seconds=1)
    subject.store = MemoryDurable(lease=second)
    async with subject.running(hang, {"budget": second}, within=second):
        line = await subject.line_with("ran out of its budget")
    assert ("with the job in flight" if subject.is_job else "with 'run' in flight") in line


@pytest.mark.slow
async def test_the_name_of_what_has_left_a_thread(subject):
    release = threading.Event()

    async def leave_thread() -> None:
        await asyncio.to_thread(release.wait, 30)

    async with subject.running(leave_thread, timeout=timedelta(seconds=1)):
        line = await subject.line_with("has left a thread")
        release.set()
    assert subject.name in line
