"""Keeps the garbage collector from walking the passes of a busy worker again and again.

A pass has hundreds of containers, which reference counting frees at the pass's end. With 50 passes
at a time the containers outlive the young generations, so the collector walks each pass twice,
finds nothing, and every few hundred passes walks all imported modules too.

That holds only while the steps leave no cycles. A cycle may hold a large buffer or an open file, as
a `sqlite3` connection does, so the threshold is not raised while the collector finds garbage.

The threshold belongs to the whole process. So the command raises the threshold, and `Worker` does
not.
"""

import asyncio
import gc
import os
from asyncio.tasks import sleep
from collections.abc import Generator
from contextlib import contextmanager
from typing import Never

from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker.supervision import Control

_DEFAULT = (2000, 10, 10)
# More containers than the passes of a worker have at a time. It is no round number, so that it
# differs from a threshold that the application chooses.
_RAISED = 50_021
_BUSY = 10  # concurrent passes from which a worker counts as busy
_TICK = 0.25  # seconds between two checks whether the worker is busy
# For how many seconds the threshold is raised at a time. Cycles pile up for at most that long if
# steps begin to leave some.
_RAISED_FOR = 0.25
_LITTLE_GARBAGE = 50  # the threshold is not raised after a check that collected more objects


def _raise_default() -> None:
    if gc.get_threshold() == _DEFAULT:
        gc.set_threshold(_RAISED)


def _restore_default() -> None:
    if gc.get_threshold()[0] == _RAISED:
        gc.set_threshold(_DEFAULT[0])


def _count_collected() -> int:
    return sum(generation["collected"] for generation in gc.get_stats())


# A process that a step forks lacks the task that restores the threshold.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_restore_default)


@contextmanager
def collecting_rarely(worker: Worker[Never]) -> Generator[None]:
    """Makes collections rare whenever the worker, which the block runs, is busy."""
    task = asyncio.create_task(_raise_while_busy(worker))
    try:
        yield
    finally:
        task.cancel()
        _restore_default()


async def _raise_while_busy(worker: Worker[Never]) -> None:
    control = Control(worker)
    garbage = 0
    while True:
        before = _count_collected()
        if len(control.workflows) >= _BUSY and garbage <= _LITTLE_GARBAGE:
            _raise_default()
            await sleep(_RAISED_FOR)
        else:
            await sleep(_TICK)
        # Restore it even if this loop did not raise it: a step may have saved the raised threshold,
        # and set it again.
        _restore_default()
        await sleep(0)  # lets the overdue collection run, which the next allocation triggers
        garbage = _count_collected() - before
