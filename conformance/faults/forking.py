"""What a worker or a client does when the driver tells it to fork, and what its child does.

Orders come as lines on the standard input. A child reports through a connection to the driver, and
makes starts until the driver closes its side. `writers.py` is the other end.
"""

import asyncio
import json
import os
import signal
import socket
import sys
import threading
import traceback
import warnings
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import asdict, dataclass
from functools import partial
from itertools import count
from random import Random
from typing import Final, NoReturn

from durable_core.contract import Client
from durable_flow.runtime import start
from examples.payments.stores import insisted

type Start = Callable[[str], Awaitable[object]]
type Opener = Callable[[], AbstractAsyncContextManager[Start]]
"""Opens a store for the process that calls it, and yields a function that starts a workflow."""

PATIENCE: Final = 60.0
"""Seconds for which a start is repeated, as while a frozen worker has SQLite's write lock."""

_LIFETIME: Final = 900  # seconds, for a child that hangs when no driver is left to kill it
_PAUSE: Final = 0.03  # seconds between two starts, at most
_QUEUE: Final = "forks"  # no worker serves it


@dataclass(frozen=True, slots=True)
class ForkOrder:
    """Fork now: in the event loop's thread or in another, and have the child report to a port."""

    name: str
    port: int
    in_loop: bool

    def line(self) -> bytes:
        """Returns it as the process reads it."""
        return json.dumps(asdict(self)).encode() + b"\n"


def start_in(store: Client, workflow: str) -> Awaitable[object]:
    """Starts a workflow that will only wait in its queue."""
    return start(store, workflow, queue=_QUEUE)


def fork_on_order(opener: Opener) -> None:
    """Carries out the driver's orders from now on. Each child opens its store with `opener`."""
    # Python warns of a fork beside threads, which is the fault.
    warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning)
    loop = asyncio.get_running_loop()

    def listen() -> None:
        # without a buffer, whose lock this thread would hold when the process exits
        with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as orders:
            for line in orders:
                _carry_out(ForkOrder(**json.loads(line)), opener, loop)

    threading.Thread(target=listen, daemon=True).start()


def _carry_out(order: ForkOrder, opener: Opener, loop: asyncio.AbstractEventLoop) -> None:
    """Connects before the fork, so that the driver also knows of a child that hangs at once."""
    with connect(order.port, order.name) as driver:
        fork = partial(_fork, driver, order.name, opener, loop)
        if order.in_loop:
            forked = Future[int]()
            loop.call_soon_threadsafe(lambda: forked.set_result(fork()))
            child = forked.result(PATIENCE)
        else:
            child = fork()
        report(driver, "Process", child)
    threading.Thread(target=os.waitpid, args=(child, 0), daemon=True).start()


def _fork(driver: socket.socket, name: str, opener: Opener, loop: asyncio.AbstractEventLoop) -> int:
    """Unlike a child of `multiprocessing`, this one does not keep its parent from exiting."""
    child = os.fork()
    if child == 0:
        if not loop.is_running():  # the parent was exiting, so Python may start no more threads
            report(driver, "Closed")
            os._exit(0)
        _be_the_child(driver, name, opener)
    return child


def _be_the_child(driver: socket.socket, name: str, opener: Opener) -> NoReturn:
    try:
        signal.alarm(_LIFETIME)
        report(driver, "Process", os.getpid())  # its parent may be killed before it has said so
        nowhere = os.open(os.devnull, os.O_RDWR)
        for pipe in (0, 1):  # or the driver would not see its parent end
            os.dup2(nowhere, pipe)
        asyncio.run(keep_starting(driver, name, opener))
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def connect(port: int, name: str) -> socket.socket:
    """Returns a connection to the driver, for the writer of this name."""
    driver = socket.create_connection(("127.0.0.1", port), PATIENCE)
    driver.settimeout(None)  # the driver reads every line, or has gone
    report(driver, "Name", name)
    return driver


def report(driver: socket.socket, word: str, detail: object = "") -> None:
    """Sends the driver a line."""
    driver.sendall(f"{word} {detail}\n".encode())


async def keep_starting(driver: socket.socket, name: str, opener: Opener) -> None:
    """Opens a store, and reports each start that has returned, until the driver says to stop."""
    chance = Random(name)
    try:
        async with AsyncExitStack() as exits:
            start_one = await insisted(lambda: exits.enter_async_context(opener()), PATIENCE)
            for number in count(1):
                workflow = f"{name}/{number}"
                await insisted(partial(start_one, workflow), PATIENCE)
                report(driver, "Started", workflow)
                await asyncio.sleep(chance.uniform(0, _PAUSE))
                if _is_told_to_stop(driver):
                    break
    except Exception as error:
        report(driver, "Failed", repr(error))
        raise
    report(driver, "Closed")


def _is_told_to_stop(driver: socket.socket) -> bool:
    try:
        return not driver.recv(1, socket.MSG_DONTWAIT)
    except BlockingIOError:
        return False
