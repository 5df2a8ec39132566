"""A timeout on a Python that refuses to make the frames of a traceback."""

import asyncio
import time
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Worker, raise_if_cancelled, start


def polls() -> None:
    for _ in range(5000):
        raise_if_cancelled()
        time.sleep(0.001)


async def sleeps() -> None:
    await asyncio.sleep(5)


async def error_of(function):
    errors = []

    async def scan(run):
        try:
            await run.step("scan", function, timeout=timedelta(milliseconds=10))
        except TimeoutError as error:
            errors.append(error)
            raise

    store = MemoryDurable()
    await start(store, "scan/1")
    await Worker(store, retry=Retry(attempts=1)).settle(scan)
    return errors[0]


def refuse(*_):
    raise RuntimeError("not allowed here")


@pytest.mark.parametrize("function", [sleeps, polls])
async def test_a_timeout_fires_although_its_frames_are_refused(function, monkeypatch):
    """RUN-STEP-HUNG-SAFE"""
    monkeypatch.setattr("durable_flow.runtime._introspection.stacks.FunctionType", refuse)
    assert "took longer than" in str(await error_of(function))
