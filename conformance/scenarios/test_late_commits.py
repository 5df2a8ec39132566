"""A commit that the network delivers late does not land after the workflow has compensated."""

import asyncio
import threading
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import timedelta

import pytest

from conformance.scenarios.place import Place
from durable_conformance.servers._proxy import Proxy
from durable_core import Finished
from durable_core import open as open_store
from durable_flow.runtime import Worker, result, start
from durable_split import SplitDurable

MINUTE = timedelta(minutes=1)


async def until(condition):
    async with asyncio.timeout(MINUTE.total_seconds()):
        while not condition():  # noqa: ASYNC110 - a proxy has no event for it
            await asyncio.sleep(0.01)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "fault", "is_split"),
    [
        ("postgres", "cut", False),
        ("postgres", "timeout", True),
        ("redis", "cut", True),
        ("redis", "timeout", False),
    ],
)
async def test_a_commit_that_a_proxy_holds_back(started, tmp_path, kind, fault, is_split):
    """RUN-TRANSACT-DECIDED: the far proxy keeps the commit, and the near one cuts its sender."""
    place = Place.fresh(*started.given(kind), tmp_path)
    book = place.effects.add("bookings", 1)
    is_held = asyncio.Event()
    limits = []

    def hold():
        if not is_held.is_set():
            far.freeze()
            is_held.set()

    async def book_and_hold(cursor):
        booked = await book(cursor)
        hold()
        return booked

    async def deliver() -> None:
        far.thaw()
        await until(lambda: not far.connections)  # the server has got all that they had

    async def order(run):
        try:
            async with asyncio.timeout(1 if fault == "timeout" else None) as limit:
                limits.append(limit)
                if kind == "redis":
                    hold()
                await run.transact("book", book if kind == "redis" else book_and_hold, object)
        except Exception:
            await run.step("refund", deliver)
            return 0
        await run.step("ship", deliver)
        return 1

    with ExitStack() as exits:
        far = exits.enter_context(Proxy(place.at.address))
        near = exits.enter_context(Proxy(far.url))
        proxied = replace(place, at=replace(place.at, address=near.url))
        async with place.open() as direct, proxied.open() as store:
            if is_split:
                store = SplitDurable(store.checkpointer, direct.scheduler)
            await start(store, "order/1")
            async with Worker(store).running([order]):
                await is_held.wait()
                await asyncio.sleep(0.1)  # for the commit to leave
                await until(lambda: fault == "cut" or limits[0].expired())
                near.forward(place.at.address)
                ended = await result(direct, "order/1", wait=MINUTE)
            assert ended == Finished(await place.effects.applied("bookings"))


async def test_a_function_that_sqlite_still_runs_is_rolled_back(tmp_path):
    """RUN-TRANSACT-DECIDED"""
    has_begun, may_return = threading.Event(), threading.Event()

    def book(_cursor):
        has_begun.set()
        may_return.wait(60)

    async def order(run):
        booking = asyncio.create_task(run.transact("book", book, object))
        await asyncio.to_thread(has_begun.wait, 60)
        booking.cancel()
        with suppress(asyncio.CancelledError):
            await booking
        may_return.set()

    async with open_store(f"sqlite:///{tmp_path}/shop.db") as store:
        await start(store, "order/1")
        await Worker(store).settle([order])
        assert await result(store, "order/1") == Finished(None)
        assert "book" not in await store.checkpointer.load("order/1")
