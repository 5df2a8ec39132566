"""The stack of a timeout harms neither the timeout nor a reader of the traceback."""

import asyncio
import inspect
import io
import linecache
import sys
import time
import traceback
from contextlib import redirect_stderr
from datetime import timedelta
from itertools import islice

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Worker, raise_if_cancelled, start

HANGING = "await asyncio.Event().wait()"


async def awaits() -> None:
    await asyncio.Event().wait()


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
async def test_a_timeout_fires_although_the_stack_is_refused(function, monkeypatch):
    """RUN-STEP-HUNG-SAFE"""
    monkeypatch.setattr("sys._current_frames", refuse)
    assert "took longer than" in str(await error_of(function))


async def test_a_timeout_fires_although_threads_have_other_ids(monkeypatch):
    """As under gevent."""
    frames = sys._current_frames
    monkeypatch.setattr(sys, "_current_frames", lambda: dict(enumerate(frames().values())))
    assert "took longer than" in str(await error_of(polls))


def by_traceback(error):
    return "".join(traceback.TracebackException.from_exception(error, capture_locals=True).format())


def by_inspect(error):
    return str([entry.code_context for entry in inspect.getinnerframes(error.__traceback__)])


def by_frames(error):
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return str([traceback.format_stack(frame) for frame in frames])


def by_instructions(error):
    """As Django's error report does."""
    lines = []
    entry = error.__traceback__
    while entry is not None:
        code = entry.tb_frame.f_code
        number, *_ = next(islice(code.co_positions(), entry.tb_lasti // 2, None))
        lines.append(linecache.getline(code.co_filename, number))
        entry = entry.tb_next
    return str(lines)


def by_the_interpreter(error):
    with redirect_stderr(io.StringIO()) as output:
        sys.__excepthook__(type(error), error, error.__traceback__)
    return output.getvalue()


def by_pytest(error):
    return str(pytest.ExceptionInfo.from_exception(error).getrepr(showlocals=True))


@pytest.mark.parametrize(
    "read", [by_traceback, by_inspect, by_frames, by_instructions, by_the_interpreter, by_pytest]
)
async def test_each_reader_shows_the_line_at_which_the_step_hung(read):
    """RUN-STEP-HUNG-SAFE"""
    assert HANGING in read(await error_of(awaits))
