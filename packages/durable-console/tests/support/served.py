"""A console on a port of this machine, for a browser."""

import asyncio
import socket
import threading
from collections.abc import Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from datetime import timedelta
from typing import TypeVar

import busy_shop
import uvicorn
from bank import Bank
from outage import Outage
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.types import ASGIApp
from tls_proxy import tls_proxy

import durable_core
from asking import console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Store
from durable_flow.runtime import Worker
from durable_flow.schedule import backfill, pause, schedule
from little_shop import BODIES, fill

T = TypeVar("T")

_MOUNTED_AT = "/ops/durable"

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
    store: Store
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
    wrap: Callable[[ASGIApp], ASGIApp] = lambda app: app,
    *,
    clock: ManualClock | None = None,
    store_url: str | None = None,
    is_proxied: bool = False,
) -> Generator[Served]:
    """A shop and its console, by default in memory.

    If it `is_proxied`, the console is mounted under a path, behind a proxy that ends TLS.
    """
    started = Future[tuple[Store, uvicorn.Server, asyncio.AbstractEventLoop]]()
    listening = socket.create_server(("127.0.0.1", 0))
    port = listening.getsockname()[1]

    async def serve() -> None:
        try:
            async with _open_store(store_url, clock) as store:
                await fill(store)
                app = wrap(console(store, name="shop", may_write=True))
                if is_proxied:
                    app = Starlette(routes=[Mount(_MOUNTED_AT, app)])
                options = uvicorn.Config(app, log_level="warning", lifespan="off", ws="none")
                server = uvicorn.Server(options)
                started.set_result((store, server, asyncio.get_running_loop()))
                await server.serve(sockets=[listening])
        except BaseException as error:
            if started.done():
                raise
            started.set_exception(error)

    thread = threading.Thread(target=asyncio.run, args=(serve(),))
    thread.start()
    with listening:
        store, server, loop = started.result(180)

        def stop() -> None:
            server.should_exit = True
            thread.join(60)

        direct = nullcontext(f"http://127.0.0.1:{port}")
        try:
            with tls_proxy(port, _MOUNTED_AT) if is_proxied else direct as url:
                yield Served(url, store, loop, stop)
        finally:
            stop()


def _open_store(url: str | None, clock: ManualClock | None) -> AbstractAsyncContextManager[Store]:
    if url is not None:
        return durable_core.open(url)
    return nullcontext(MemoryDurable() if clock is None else MemoryDurable(clock=clock))


async def fill_every_page(store: Store) -> None:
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
