"""Starts tasks without waiting for a turn of the event loop."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine
from typing import TypeVar

T = TypeVar("T")


def start_now(work: Coroutine[object, object, T]) -> asyncio.Task[T]:
    """Starts a task. Since Python 3.12 it runs up to its first wait before this returns.

    So a statement is on its way to the server while the event loop runs what was ready before.
    """
    loop = asyncio.get_running_loop()
    if sys.version_info >= (3, 12):
        return asyncio.Task(work, loop=loop, eager_start=True)
    return loop.create_task(work)
