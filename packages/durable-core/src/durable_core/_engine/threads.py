"""Runs a plain step function in a thread, which nothing can stop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from inspect import iscoroutine
from threading import Thread

from durable_core._engine.records import Halted
from durable_core.engines.claim import Claim


class _StepThread(Thread):
    """Starts as a daemon, so that a step that hangs cannot keep its process from ending.

    From then on it denies being one, or the threads that the step starts would inherit that.
    """

    @property
    def daemon(self) -> bool:  # type: ignore[override]  # pyright: ignore[reportIncompatibleVariableOverride]
        return self.ident is None


async def call_in_thread(function: Callable[[], object], claim: Claim) -> object:
    """Calls a function in a new thread: in a pool, steps that hang would hold up all others.

    A cancellation waits for the thread until the claim's budget ends, and a result is still
    returned.
    """
    running = _start(function)
    try:
        await asyncio.wait([running])
    except asyncio.CancelledError:
        # Wait for at least a third of a lease. The turn would otherwise conclude that the step has
        # obeyed, and retry it while it still runs.
        patience = max(claim.budget_left, claim.alive.total_seconds() / 3)
        await _wait_despite_cancellation(running, patience)
        if running.cancel():
            raise
        # The function has only created a coroutine, so its work has not begun and can be dropped.
        if running.exception() is None and iscoroutine(value := running.result()):
            value.close()
            raise
    try:
        return running.result()
    finally:
        del running  # avoids a reference cycle through the error's traceback


def _start(function: Callable[[], object]) -> asyncio.Future[object]:
    outcome: Future[object] = Future()
    outcome.set_running_or_notify_cancel()
    thread = _StepThread(None, _call, "durable-step", (function, outcome), context=copy_context())
    try:
        thread.start()
    except RuntimeError as error:  # no thread can be started, which is no failure of the step
        raise Halted(error) from None
    return asyncio.wrap_future(outcome)


def _call(function: Callable[[], object], outcome: Future[object]) -> None:
    try:
        outcome.set_result(function())
    except BaseException as error:
        outcome.set_exception(error)
        del outcome  # avoids a reference cycle: the error's traceback has this frame


async def _wait_despite_cancellation(running: asyncio.Future[object], seconds: float) -> None:
    loop = asyncio.get_running_loop()
    until = loop.time() + seconds
    while not running.done() and loop.time() < until:
        with suppress(asyncio.CancelledError):
            await asyncio.wait([running], timeout=until - loop.time())
