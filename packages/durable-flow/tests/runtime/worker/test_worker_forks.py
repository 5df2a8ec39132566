"""Processes that a step forks."""

import asyncio
import multiprocessing
import os
import signal
import time
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start

pytestmark = [
    pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no os.fork"),
    pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning"),
]
SIGNALS = (signal.SIGTERM, signal.SIGINT)


async def in_step(function, signals=SIGNALS):
    """Returns what a function returns in a step of a worker that handles signals."""
    store = MemoryDurable()
    worker = Worker(store)

    async def body(run):
        try:
            return await run.step("fork", function)
        finally:
            worker.drain()

    await start(store, "job/1")
    await worker.run(body, signals=signals)
    ended = await result(store, "job/1", wait=timedelta(0))
    assert isinstance(ended, Finished)
    return ended.value


def describe_signals() -> list[bool]:
    return [
        signal.getsignal(signal.SIGTERM) is signal.SIG_DFL,
        signal.getsignal(signal.SIGINT) is signal.default_int_handler,
        not signal.pthread_sigmask(signal.SIG_BLOCK, ()),
    ]


async def test_a_forked_process_has_the_default_handlers():
    """RUN-WORK-FORK: and the worker keeps its own."""

    def ask_child() -> list[list[bool]]:
        pool = multiprocessing.get_context("fork").Pool(1)
        seen = pool.apply(describe_signals)
        pool.close()
        pool.join()
        return [seen, describe_signals()]

    assert await in_step(ask_child) == [[True, True, True], [False, False, True]]


@pytest.mark.slow
@pytest.mark.parametrize("owner", ["worker", "server"])
async def test_sigterm_right_after_the_fork_ends_the_process(owner):
    """RUN-WORK-FORK: also if the worker runs in a web server that handles the signal."""

    def terminate_children() -> list[int]:
        statuses = []
        for _ in range(10):
            if not (child := os.fork()):
                time.sleep(10)
                os._exit(0)
            os.kill(child, signal.SIGTERM)
            statuses.append(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        return statuses

    loop = asyncio.get_running_loop()
    received = []
    loop.add_signal_handler(signal.SIGTERM, received.append, "SIGTERM")
    try:
        statuses = await in_step(terminate_children, SIGNALS if owner == "worker" else ())
    finally:
        loop.remove_signal_handler(signal.SIGTERM)
    assert (statuses, received) == ([-signal.SIGTERM] * 10, [])


async def test_leaving_a_pool_ends_a_busy_process():
    def give_up() -> str:
        with multiprocessing.get_context("fork").Pool(2) as pool:
            pool.apply_async(time.sleep, (100,))
            pool.map(abs, range(10))
        return "left"

    assert await in_step(give_up) == "left"
