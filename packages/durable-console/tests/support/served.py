"""A console on a port of this machine, for a browser."""

import asyncio
import socket
import threading
from collections.abc import Callable, Coroutine, Generator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import TypeVar

import busy_shop
import uvicorn
from bank import Bank
from outage import Outage
from starlette.types import ASGIApp

from asking import console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker
from durable_flow.schedule import backfill, pause, schedule
from little_shop import BODIES, fill

T = TypeVar("T")

EVERY_PAGE = (
    *("overview", "list", "list?contains=invoice", "list?queue=gpu", "failed", "names", "start"),
    *("schedules", "queues", "workers", "limits", "jobs", "tree?id=order/1"),
    *("runs?name=invoice", "runs?name=account", "keys?name=account"),
    *("bulk?action=delete&state=failed", "bulk?action=cancel&prefix=refund/"),
    *("workflow?id=refund/8841", "workflow?id=invoice/3", "workflow?id=lost/1"),
    *("workflow?id=order/1", "workflow?id=account/7", "workflow?id=train/1"),
    "schedules?backfill=report&from=2020-01-01&to=2022-06-01",
)
"""With `fill_every_page`, these have each kind of list and of form."""


@dataclass(frozen=True, slots=True)
class Served:
    """A console that a thread serves, with its store."""

    url: str
    store: MemoryDurable
    loop: asyncio.AbstractEventLoop
    stop: Callable[[], None]

    def do(self, work: Coroutine[object, object, T]) -> T:
        """Does something with the store, in its own event loop."""
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(60)

    def settle(self) -> None:
        """Lets a worker do what there is to do."""
        self.do(Worker(self.store, name="web-2", log_messages=False).settle(BODIES))


@contextmanager
def served(
    wrap: Callable[[ASGIApp], ASGIApp] = lambda app: app, *, clock: ManualClock | None = None
) -> Generator[Served]:
    """A shop and its console."""
    is_up, loops = threading.Event(), list[asyncio.AbstractEventLoop]()
    store = MemoryDurable() if clock is None else MemoryDurable(clock=clock)
    listening = socket.create_server(("127.0.0.1", 0))
    server = uvicorn.Server(
        uvicorn.Config(
            wrap(console(store, name="shop", may_write=True)),
            log_level="warning",
            lifespan="off",
            ws="none",
        )
    )

    async def serve() -> None:
        loops.append(asyncio.get_running_loop())
        await fill(store)
        is_up.set()
        await server.serve(sockets=[listening])

    thread = threading.Thread(target=asyncio.run, args=(serve(),))
    thread.start()
    assert is_up.wait(60)

    def stop() -> None:
        server.should_exit = True
        thread.join(60)
        listening.close()

    try:
        yield Served(f"http://127.0.0.1:{listening.getsockname()[1]}", store, loops[0], stop)
    finally:
        stop()


async def fill_every_page(store: MemoryDurable) -> None:
    """Adds what `EVERY_PAGE` needs to the shop."""
    await Worker(store, name="web-2", log_messages=False).settle(BODIES)
    await Outage(store).fail("lost/1", cut_off=["pay"])
    await Bank(store).hold_up("in step")
    await schedule(store, "mail", "0 9 1 1 *", missed="last")
    await pause(store, "mail")
    await busy_shop.fill(store)
    now = await store.scheduler.now()
    await backfill(store, "report", now - timedelta(days=800), now)
    await store.pause_queue("gpu")
