"""Moves the ticks of a worker's heartbeat, which follow real time even on a manual clock.

At a tick the worker renews the turns that are due, publishes waits, frees slots and expires its
cache. A stall of the machine can put a tick into any iteration of the event loop. No clock is
changed here, so what is due at a tick remains the worker's decision.
"""

import asyncio
import os
import sys
from asyncio import BaseEventLoop, sleep
from collections.abc import Awaitable
from contextvars import ContextVar
from random import Random
from types import ModuleType

MODE = "DURABLE_TEST_HEARTBEATS"  # the environment variable

_LONGEST_TICK = 1.0  # seconds; with a longer one, a test has stopped the heartbeat
_DELAY = 0.1  # seconds by which a late tick is late
_MOST_MISSED = 4  # ticks; from five on, a worker with a short lease takes its loop for blocked
_LONGEST_GAP = 8  # iterations between two seeded ticks

_run_once = vars(BaseEventLoop)["_run_once"]
_iterations_left: dict[asyncio.Future[None], int] = {}  # by the tick that a worker waits for
_gaps: ContextVar[Random] = ContextVar("gaps")  # of one worker, so that a test fails alone too


def install(worker_loop: ModuleType) -> None:
    """Has the workers of this module follow the environment variable."""
    vars(worker_loop)["sleep"] = _sleep
    BaseEventLoop._run_once = _run_once_with_ticks  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]


def _sleep(seconds: float) -> Awaitable[None]:
    mode = os.environ.get(MODE)
    is_tick = sys._getframe(1).f_code.co_name == "_send_heartbeats"  # pyright: ignore[reportPrivateUsage]
    has_real_time = type(asyncio.get_running_loop()).time is BaseEventLoop.time
    is_up_to_chance = has_real_time and 0 < seconds <= _LONGEST_TICK
    if not (mode and is_tick and is_up_to_chance):
        return sleep(seconds)
    if mode == "late":
        return sleep(seconds + min(_DELAY, _MOST_MISSED * seconds))
    return _sleep_at_most(seconds, iterations=1 if mode == "early" else _draw_gap(int(mode)))


def _draw_gap(seed: int) -> int:
    if _gaps.get(None) is None:
        _gaps.set(Random(seed))
    return _gaps.get().randint(1, _LONGEST_GAP)


async def _sleep_at_most(seconds: float, *, iterations: int) -> None:
    loop = asyncio.get_running_loop()
    tick = loop.create_future()
    timer = loop.call_later(seconds, _wake, tick)
    _iterations_left[tick] = iterations
    try:
        await tick
    finally:
        timer.cancel()
        del _iterations_left[tick]


def _wake(tick: asyncio.Future[None]) -> None:
    if not tick.done():
        tick.set_result(None)


def _run_once_with_ticks(loop: BaseEventLoop) -> None:
    """Counts only the iterations that have other work, so that an idle loop still sleeps."""
    for tick in _iterations_left.copy():
        if tick.get_loop() is loop and vars(loop)["_ready"]:
            _iterations_left[tick] -= 1
            if _iterations_left[tick] == 0:
                _wake(tick)
    _run_once(loop)
