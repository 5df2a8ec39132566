"""The counter as a virtual object of Restate, served by Hypercorn and called over HTTP."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from itertools import count

import aiohttp
import hypercorn.asyncio
import restate

from conformance.benchmarks.entities.counter import Counter, Progress
from durable_conformance.servers import free_port

_progress = Progress()
_totals = defaultdict[str, int](int)
_is_working = asyncio.Event()  # the server pushes messages, so the handler holds them back

sums = restate.VirtualObject("sums")
tasks = restate.Service("tasks")


@tasks.handler()
async def follow(context: restate.Context, _: None) -> None:
    _progress.follow_ups += 1


@sums.handler()
async def add(context: restate.ObjectContext, follow_up: bool) -> int:
    await _is_working.wait()
    total = (await context.get("total") or 0) + 1
    context.set("total", total)
    if follow_up:
        context.service_send(follow, None)
    _totals[context.key()] = total
    _progress.messages += 1
    return total


class RestateCounter:
    def __init__(self, session: aiohttp.ClientSession, ingress: str) -> None:
        self.progress = _progress
        self._session = session
        self._ingress = ingress
        self._ids = count()

    async def send(self, key: str, *, follow_up: bool = False) -> None:
        await self._post(f"{key}/add/send", follow_up)

    async def ask(self, key: str) -> int:
        return int(await self._post(f"{key}/add", False))

    async def total(self, key: str) -> int:
        return _totals[key]

    @asynccontextmanager
    async def working(self) -> AsyncGenerator[None]:
        _is_working.set()
        yield
        _is_working.clear()

    async def _post(self, path: str, follow_up: bool) -> bytes:
        headers = {"idempotency-key": str(next(self._ids))}
        url = f"{self._ingress}/sums/{path}"
        async with self._session.post(url, json=follow_up, headers=headers) as response:
            return await response.read()


async def register(session: aiohttp.ClientSession, admin: str, address: str) -> None:
    """Tells the server about the handlers, as soon as both sides listen."""
    async with asyncio.timeout(60):
        while True:
            with suppress(aiohttp.ClientError):
                await session.post(f"{admin}/deployments", json={"uri": f"http://{address}"})
                return
            await asyncio.sleep(0.2)


@asynccontextmanager
async def open_counter(urls: str) -> AsyncGenerator[Counter]:
    ingress, admin = urls.split()
    address = f"127.0.0.1:{free_port()}"
    config = hypercorn.Config.from_mapping(
        bind=[address],
        loglevel="critical",
        keep_alive_max_requests=10**9,  # or the server would have to connect again and again
        keep_alive_timeout=3600,
    )
    serving = asyncio.create_task(hypercorn.asyncio.serve(restate.app([sums, tasks]), config))
    try:
        async with aiohttp.ClientSession(raise_for_status=True) as session:
            await register(session, admin, address)
            yield RestateCounter(session, ingress)
    finally:
        serving.cancel()
