"""A timeout says where the step function hung."""

import asyncio
import logging
import threading
import time
from datetime import timedelta

import pytest
import sentry_sdk
from polling import until
from tracking import functions_in, sentry

from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Run, Worker, raise_if_cancelled, start
from durable_flow.runtime.worker.supervision import Control

SHORT = timedelta(milliseconds=20)
SECRET = "".join(["hunter", "2"])


def wait_for_scanner(password: str, go_on: threading.Event) -> None:
    go_on.wait(60)


def polls(password: str, go_on: threading.Event) -> None:
    sentry_sdk.set_user({"id": "ada"})
    while True:
        raise_if_cancelled()
        time.sleep(0.001)


def blocks(password: str, go_on: threading.Event) -> None:
    sentry_sdk.set_user({"id": "ada"})
    wait_for_scanner(password, go_on)


async def awaits(password: str, go_on: threading.Event) -> None:
    sentry_sdk.set_user({"id": "ada"})
    await asyncio.Event().wait()


async def leaves_thread(password: str, go_on: threading.Event) -> None:
    sentry_sdk.set_user({"id": "ada"})
    await asyncio.to_thread(wait_for_scanner, password, go_on)


async def ignores_cancellation(password: str, go_on: threading.Event) -> None:
    sentry_sdk.set_user({"id": "ada"})
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.Event().wait()


@pytest.mark.parametrize("retry", [None, Retry(attempts=1)], ids=["by the worker", "by itself"])
@pytest.mark.parametrize("function", [polls, blocks, awaits, leaves_thread, ignores_cancellation])
async def test_the_stack_and_the_user_are_reported_without_variables(function, retry, caplog, tune):
    """RUN-STEP-HUNG: also if the step is given up, as by `--kill-after`."""
    tune(wait_for_timed_out_step=0.02)
    store, go_on = MemoryDurable(), threading.Event()
    place = "wait_for_scanner" if function in (blocks, leaves_thread) else function.__name__

    async def scan(run: Run) -> None:
        password = await run.input(str)
        await run.step("scan", function, password, go_on, timeout=timeout, retry=retry)

    async def has_overrun():
        return "cannot be stopped from outside" in caplog.text

    # A busy machine may not get to the place in time.
    for timeout in (SHORT, 10 * SHORT, 100 * SHORT):
        workflow = f"scan/{timeout}"
        caplog.clear()
        await start(store, workflow, SECRET)
        worker = Worker(store, retry=Retry(attempts=1))
        with sentry(event_level=logging.WARNING) as events:
            async with worker.running({"scan": scan}):
                if function in (blocks, ignores_cancellation):
                    await until(has_overrun)
                    await Control(worker).abandon(Control(worker).steps)
                await until(lambda workflow=workflow: store.failure(workflow))
        reports = [event for event in events if "exception" in event]
        if all(place in functions_in(event) for event in reports):
            break
    go_on.set()
    trace = (await store.failure(workflow)).trace
    assert f"in {place}\n" in trace
    assert f"in {place}\n" in caplog.text
    assert "CancelledError" not in trace
    assert reports[-1]["level"] == "error"
    assert all(place in functions_in(event) for event in reports)
    assert all(event["user"] == {"id": "ada"} for event in reports)
    assert SECRET not in repr(events) + trace + caplog.text
