"""Run with the code of a release: leaves what 0.7 first noted in a history, and a stuck parent.

    python -m conformance.compatibility.notes COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Never, cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command, until_waiting
from durable_core import Cancelled, DetailedError, Durable, Entry, Retry, Store
from durable_core.contract import Recorded, Turn
from durable_flow import workflow
from durable_flow.inbox import Inbox
from durable_flow.logs import log_once
from durable_flow.runtime import Run, Worker, cancel, delete, result, revive, send, start

COLLECTED = "trip/collected"  # its failure waits for a branch that sleeps
WITH_OPTIONS = "session/options"  # an unread message has named other tags
WITHOUT_DEADLINE = "session/afresh"  # the deadline was that of a cancelled run
FAILED = "order/failed"  # with the details of its child
FAILED_CHILD = "shipment/failed"
STUCK = "order/stuck"  # it was revived, and its child has finished
STUCK_CHILD = "shipment/stuck"
LOST = "payout/lost"  # the attempt is recorded as lost
KILLED = "payout/killed"  # only the beginning of the attempt is recorded
INTERRUPTED = "export/interrupted"
AUCTION = "auction/open"  # it has handled and logged two bids
SITE = "shop"  # only its counter is left of two runs

_LEASE = timedelta(seconds=5)
_MINUTE = timedelta(minutes=1)
_ONCE = Retry(attempts=1)

log = logging.getLogger("auction")
log.addFilter(log_once)


class OutOfStock(DetailedError):
    """Its details are the number of missing items."""


@workflow
async def deploy(run: Run[Never]) -> None:
    """Ends immediately."""


@workflow
async def session(run: Run[Never], user: str) -> str:
    """Reads one message, and waits for a signal."""
    await run.receive("first", str, after=None, limit=1)
    await run.awaiting("close", bool)
    return user


@workflow
async def order(run: Run[Never], child: str) -> str:
    """Returns the result of its child."""
    return await run.child("deliver", child, returns=str)


@workflow
async def auction(run: Run[Never]) -> list[int]:
    """Logs and returns three bids."""
    bids: list[int] = []

    def take(bid: Entry[int]) -> None:
        log.warning("bid %d", bid.value)
        bids.append(bid.value)

    await Inbox(run, "bids", int, take).until(lambda: len(bids) == 3)
    return bids


class Notes:
    """The workflows, for the release that writes a fixture (`old`) or its reader.

    Attributes:
        ran: The steps that have begun, in order.
    """

    def __init__(self, *, old: bool) -> None:
        self.ran: list[str] = []
        self.is_in_stock = not old
        self.hanging = asyncio.Semaphore(0)

        async def note(name: str) -> None:
            self.ran.append(name)

        async def reserve() -> str:
            await note("reserve")
            if not self.is_in_stock:
                raise OutOfStock("nothing is left", details=2)
            return "reserved"

        async def hang(name: str) -> None:
            await note(name)
            if old:
                self.hanging.release()
                await asyncio.Event().wait()

        async def trip(run: Run[Never]) -> None:
            try:
                outcomes = await asyncio.gather(
                    run.step("reserve", reserve, retry=_ONCE),
                    run.sleep("remind", timedelta(days=36_500)),
                    return_exceptions=True,
                )
                for outcome in outcomes:
                    if isinstance(outcome, BaseException):
                        raise outcome
            except Cancelled:
                await run.step("refund", note, "refund")
                raise

        async def shipment(run: Run[Never]) -> str:
            return await run.step("reserve", reserve, retry=_ONCE)

        async def payout(run: Run[Never]) -> None:
            await run.step("pay", hang, "pay", retry=Retry(attempts=1, count_lost=True))

        async def export(run: Run[Never]) -> None:
            await run.step("write", hang, "write")

        self.bodies: dict[str, Callable[[Run[Never]], Awaitable[object]]] = {
            one.__name__: one
            for one in (deploy, session, order, auction, trip, shipment, payout, export)
        }


async def _leave_stuck_parent(store: Durable[Never], notes: Notes) -> None:
    """Revives a parent, which then looks for its child's result just before that is stored."""
    finish = store.finish

    async def finish_late(_: object, turn: Turn, value: object, seen: str | None) -> Recorded:
        if turn.holder.workflow == STUCK_CHILD:
            await until_waiting(store, STUCK)
        return await finish(turn, value, seen=seen)

    notes.is_in_stock = True
    with mock.patch.object(type(store), "finish", finish_late):
        async with Worker(store, name="old worker").running(notes.bodies):
            await revive(store, STUCK)
            for one in STUCK, STUCK_CHILD:
                await until_waiting(store, one)


async def _leave_attempts(store: Durable[Never], notes: Notes) -> None:
    """Stops a worker during two steps, and kills the next."""
    for one in LOST, INTERRUPTED:
        await start(store, one)
    hasty = Worker(store, name="old worker", grace=timedelta(seconds=0.1))
    async with hasty.running(notes.bodies):
        for _ in LOST, INTERRUPTED:
            await notes.hanging.acquire()
    await start(store, KILLED)
    async with Worker(store, name="old worker").running(notes.bodies):
        for _ in KILLED, INTERRUPTED:
            await notes.hanging.acquire()
        assert await result(store, LOST, wait=_MINUTE)
        die()


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    notes = Notes(old=True)
    async with layout.open(url, lease=_LEASE) as store:
        worker = Worker(store, name="old worker")
        await start(store, COLLECTED)
        await start(store, FAILED, FAILED_CHILD)
        await start(store, STUCK, STUCK_CHILD)
        await start(store, AUCTION)
        await send(store, WITH_OPTIONS, "hello", start="Ada")
        await start(store, WITHOUT_DEADLINE, "Ada", deadline=_MINUTE)
        for bid in 5, 7:
            await send(store, AUCTION, bid)
            started = await deploy.start_next(cast("Store", store), SITE)  # it is not split
            await worker.settle(notes.bodies)
            await delete(store, deploy.id(started.key))
        await send(store, WITH_OPTIONS, "hello", start="Grace", tags={"plan": "gold"})
        await cancel(store, WITHOUT_DEADLINE)
        await send(store, WITHOUT_DEADLINE, "hello", start="Grace")
        await worker.settle(notes.bodies)
        await _leave_stuck_parent(store, notes)
        await _leave_attempts(store, notes)


if __name__ == "__main__":
    run_command(work, None)
