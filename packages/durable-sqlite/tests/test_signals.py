"""With NORMAL the event loop waits for a moment for some commits.

A signal may come just then. [ANY-ENDS]
"""

import asyncio
import os
import signal
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from durable_sqlite import SqliteDurable, _writer

pytestmark = pytest.mark.skipif(os.name != "posix", reason="sends a signal to a thread")
LONG = timedelta(hours=1)


class Stop(Exception):
    """What a handler raises, as `sys.exit` does."""


def stop(*_: object) -> None:
    raise Stop


async def interrupted(path: Path, handler: Callable[..., None]) -> object:
    """Sends a signal during an effect, and closes the store.

    Returns whether the event loop went on before the effect ended.
    """
    went_on, thread = threading.Event(), threading.get_ident()

    def effect(_: object) -> bool:
        signal.pthread_kill(thread, signal.SIGUSR1)
        return went_on.wait(10)

    before = signal.signal(signal.SIGUSR1, handler)
    try:
        async with asyncio.timeout(20), SqliteDurable.at(path, synchronous="NORMAL") as durable:
            holder = await durable.checkpointer.claim("w", LONG, LONG)
            assert holder is not None
            for key in "ab":  # the fourth call in a row is waited for
                await durable.checkpointer.record(holder, key, 1)
            asyncio.get_running_loop().call_soon(went_on.set)
            return await durable.checkpointer.transact(holder, "k", effect)
    finally:
        signal.signal(signal.SIGUSR1, before)


async def test_the_store_closes_after_a_handler_raised(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody takes the answer of that call."""
    monkeypatch.setattr(_writer, "_MOMENT", 5.0)
    with pytest.raises(Stop):
        await interrupted(tmp_path / "a.db", stop)


async def test_the_wait_ends_after_a_handler_that_took_longer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The time that is left is less than zero then, which must not mean "for ever"."""
    monkeypatch.setattr(_writer, "_MOMENT", 0.05)
    assert await interrupted(tmp_path / "a.db", lambda *_: time.sleep(0.06))
