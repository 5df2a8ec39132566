"""Keeps the garbage collector from walking the passes of a busy worker again and again.

A pass has hundreds of containers, which reference counting frees at the pass's end. With 50 passes
at a time the containers outlive the young generations, so the collector walks each pass twice,
finds nothing, and every few hundred passes walks all imported modules too.

The threshold belongs to the whole process. So the command raises the threshold, and `Worker` does
not.
"""

import asyncio
import gc
import os
import sys
from collections.abc import Generator
from contextlib import contextmanager
from typing import Never

from durable_core import Worker
from durable_core.worker.supervision import Control

_DEFAULTS = [(700, 10, 10)] if sys.version_info < (3, 13) else [(2000, 10, 10), (2000, 10, 0)]
_RAISED = 50_000  # more containers than the passes of a worker have at a time
_BUSY = 10  # passes at a time
_TICK = 0.25  # seconds between two checks whether the worker is busy
# Seconds. Not for good: a step may leave a small cycle that holds a large buffer, and thousands of
# those would pile up.
_RAISED_FOR = 1.0


class _Threshold:
    """The collector's threshold for young objects. A value set by the application stays."""

    def __init__(self) -> None:
        self._default: int | None = None  # while the threshold is raised

    def raise_default(self) -> None:
        if (thresholds := gc.get_threshold()) in _DEFAULTS:
            self._default = thresholds[0]
            gc.set_threshold(_RAISED)

    def restore(self) -> None:
        if self._default is not None and gc.get_threshold()[0] == _RAISED:
            gc.set_threshold(self._default)
        self._default = None


_threshold = _Threshold()
if hasattr(os, "register_at_fork"):  # a process that a step forks has no task to restore it
    os.register_at_fork(after_in_child=_threshold.restore)


@contextmanager
def collecting_rarely(worker: Worker[Never]) -> Generator[None]:
    """Makes collections rare whenever the worker, which the block runs, is busy."""
    task = asyncio.create_task(_raise_while_busy(worker))
    try:
        yield
    finally:
        task.cancel()
        _threshold.restore()


async def _raise_while_busy(worker: Worker[Never]) -> None:
    control = Control(worker)
    while True:
        if len(control.workflows) < _BUSY:
            await asyncio.sleep(_TICK)
            continue
        _threshold.raise_default()
        await asyncio.sleep(_RAISED_FOR)
        _threshold.restore()
        await asyncio.sleep(0)  # the overdue collection follows the next allocation
