"""Worker processes, their CPU time, and the replies of their workflows.

The processes are forked, so that each case imports its libraries once. Replies come through a pipe,
so that waiting for them costs the store nothing.
"""

import asyncio
import gc
import multiprocessing
import os
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Generator, Mapping
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Connection

import durable_core
from durable_flow.runtime import Run, Worker, send, start

type Workflows = Mapping[str, Callable[[Run], Awaitable[object]]]

_reply_reader, _reply_writer = multiprocessing.Pipe(duplex=False)


async def reply(name: str) -> None:
    """Is the step that ends the wait for a name in `Replies`."""
    _reply_writer.send(name)


class Replies:
    """What the workflows have replied, for the running event loop."""

    def __init__(self) -> None:
        self._events = defaultdict[str, asyncio.Event](asyncio.Event)
        asyncio.get_running_loop().add_reader(_reply_reader, self._read)

    def _read(self) -> None:
        self._events[_reply_reader.recv()].set()

    async def wait(self, name: str) -> None:
        await self._events[name].wait()


class Fleet:
    """The pipes to some worker processes."""

    def __init__(self) -> None:
        self.pipes: list[Connection] = []

    def cpu_seconds(self) -> float:
        """Returns the CPU time of all so far. A worker answers only once it runs."""
        for pipe in self.pipes:
            pipe.send(None)
        return sum(float(pipe.recv()) for pipe in self.pipes)


@contextmanager
def fleet_of(count: int, url: str, workflows: Workflows, *, limit: int = 50) -> Generator[Fleet]:
    """Yields running workers. Call it outside an event loop."""
    fleet = Fleet()
    gc.freeze()  # as `durable worker --preload` does
    with ExitStack() as stack:
        for _ in range(count):
            ours, theirs = multiprocessing.Pipe()
            process = multiprocessing.get_context("fork").Process(
                target=_work, args=(url, workflows, limit, theirs)
            )
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            theirs.close()
            fleet.pipes.append(ours)
        fleet.cpu_seconds()
        time.sleep(0.3)  # until all listen for notifications
        yield fleet


def _work(url: str, workflows: Workflows, limit: int, pipe: Connection) -> None:
    def report_cpu() -> None:
        pipe.recv()
        pipe.send(time.process_time())

    async def work() -> None:
        if "chat" in workflows:
            await _rehearse_chat(url, workflows)
        async with durable_core.open(url) as store, Worker(store, limit=limit).running(workflows):
            asyncio.get_running_loop().add_reader(pipe, report_cpu)
            await asyncio.Event().wait()

    asyncio.run(work())


async def _rehearse_chat(url: str, workflows: Workflows) -> None:
    """Answers a message in a queue of its own: the first one of a process loads much code."""
    name = f"rehearsal-{os.getpid()}"
    async with durable_core.open(url, queue=name) as store:
        await start(store, f"chat/{name}")
        await send(store, f"chat/{name}", "hello")
        await Worker(store).settle(workflows)
