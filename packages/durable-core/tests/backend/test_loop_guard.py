"""A store belongs to the process and the event loop that opened it."""

import asyncio
import os
import threading
import warnings

import pytest

from durable_core.backend.loop_guard import Home, Opened
from durable_core.errors import Misconfigured


async def checked(home: Home) -> None:
    home.check()


async def test_another_thread_is_refused_and_its_own_loop_is_not() -> None:
    """ANY-HOME: the message says what to do instead."""
    home, seen = Home("the store"), list[str]()
    home.check()

    def elsewhere() -> None:
        try:
            asyncio.run(checked(home))
        except Misconfigured as refused:
            seen.append(str(refused))

    thread = threading.Thread(target=elsewhere)
    thread.start()
    thread.join()
    assert seen == [
        "the store belongs to the event loop that opened it and cannot be used in another one, in "
        "another thread or in a fork: open another one there"
    ]
    home.check()


def test_the_next_loop_is_refused_unless_the_store_moves() -> None:
    """A store that keeps nothing of its loop may go on when that loop is closed."""
    stays, moves = Home("the store"), Home("the store", moves=True)
    for home in (stays, moves):
        asyncio.run(checked(home))
    asyncio.run(checked(moves))
    with pytest.raises(Misconfigured):
        asyncio.run(checked(stays))


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
async def test_a_fork_is_refused_also_within_the_same_call() -> None:
    """ANY-HOME: a child shares the connections with its parent, and must not use them."""
    home = Home("the store", moves=True)
    home.check()
    with warnings.catch_warnings():
        # of a fork beside threads, which this child does not need
        warnings.simplefilter("ignore", DeprecationWarning)
        child = os.fork()
    if child == 0:
        try:
            home.check()
        except Misconfigured:
            os._exit(0)
        finally:
            os._exit(1)
    _, status = await asyncio.to_thread(os.waitpid, child, 0)
    assert os.waitstatus_to_exitcode(status) == 0


@pytest.mark.parametrize("method", [Opened.prepare, Opened.aclose])
async def test_a_store_has_to_define_how_it_opens_and_closes(method) -> None:
    with pytest.raises(NotImplementedError):
        await method(Opened())
