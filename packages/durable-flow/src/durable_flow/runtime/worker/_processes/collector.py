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
_BUSY = 10  # passes at a time
_TICK = 0.25  # seconds between two checks whether the worker is busy
_RAISED_FOR = 0.25  # seconds, and so how long cycles pile up when steps begin to leave some
_LITTLE_GARBAGE = 50  # objects between two checks


def _raise_default() -> None:
    if gc.get_threshold() == _DEFAULT:
        gc.set_threshold(_RAISED)


def _restore_default() -> None:
    if gc.get_threshold()[0] == _RAISED:
        gc.set_threshold(_DEFAULT[0])


def _count_collected() -> int:
    return sum(generation["collected"] for generation in gc.get_stats())


if hasattr(os, "register_at_fork"):  # a process that a step forks has no task to restore it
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
        _restore_default()  # in any case: a step may have saved the raised threshold, and set it
        await sleep(0)  # the overdue collection follows the next allocation
        garbage = _count_collected() - before
