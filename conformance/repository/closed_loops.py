"""The pytest plugin that keeps the tasks of one test out of the log of a later one.

asyncio reports an unread exception, or a pending task, when the task is collected as garbage. That
can be many tests later. To collect before each test that reads the log would take minutes.
"""

import asyncio
import weakref

import pytest

_closed: list[weakref.ref[asyncio.BaseEventLoop]] = []


def pytest_configure(config: pytest.Config) -> None:
    """Notes each loop that is closed from now on."""
    close = asyncio.BaseEventLoop.close

    def close_and_note(loop: asyncio.BaseEventLoop) -> None:
        close(loop)
        _closed.append(weakref.ref(loop))

    patches = pytest.MonkeyPatch()
    patches.setattr(asyncio.BaseEventLoop, "close", close_and_note)
    config.add_cleanup(patches.undo)


def pytest_runtest_setup() -> None:
    """Silences the loops that earlier tests have closed."""
    while _closed:
        if loop := _closed.pop()():
            loop.set_exception_handler(lambda _loop, _report: None)
