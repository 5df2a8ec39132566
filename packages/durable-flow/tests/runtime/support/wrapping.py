"""Task factories that wrap each coroutine, as monitoring tools do.

As a plugin, `pytest -p wrapping`, it runs every async test under the last of them.
"""

import asyncio
from collections.abc import Coroutine
from contextlib import nullcontext

import pytest


async def monitored(coroutine):
    with nullcontext():
        try:
            return await coroutine
        except Exception:
            raise
        finally:
            end_span()


def end_span():
    pass


def wrap_in_blocks(loop, coroutine, **options):
    """Puts `with`, `except` and `finally` around the coroutine."""
    return asyncio.Task(monitored(coroutine), loop=loop, **options)


async def timed(coroutine):
    with nullcontext():
        return await coroutine


def wrap_twice(loop, coroutine, **options):
    """As two tools do."""
    return wrap_in_blocks(loop, timed(coroutine), **options)


def wrap_eagerly(loop, coroutine, **options):
    """As a tool does over `asyncio.eager_task_factory`."""
    return wrap_in_blocks(loop, coroutine, **{**options, "eager_start": True})


class Proxy(Coroutine):
    def __init__(self, coroutine):
        self.coroutine = coroutine

    def send(self, value):
        with nullcontext():
            return self.coroutine.send(value)

    def throw(self, error):
        with nullcontext():
            return self.coroutine.throw(error)

    def __await__(self):
        return self.coroutine.__await__()


def wrap_in_proxy(loop, coroutine, **options):
    """Puts an object with `send` and `throw` in the coroutine's place."""
    return asyncio.Task(Proxy(coroutine), loop=loop, **options)


def read_exception(future):
    if not future.cancelled():
        future.exception()


def report_failures(loop, coroutine, **options):
    """Gives each task a callback that reads its exception."""
    task = asyncio.Task(coroutine, loop=loop, **options)
    task.add_done_callback(read_exception)
    return task


def wrap_and_report(loop, coroutine, **options):
    return report_failures(loop, monitored(coroutine), **options)


@pytest.fixture(autouse=True)
async def _wrapped_tasks():
    asyncio.get_running_loop().set_task_factory(wrap_and_report)
