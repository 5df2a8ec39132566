"""Run with the code of a release: leaves sagas, supplied attempts and the parents' markers of 0.9.

    python -m conformance.compatibility.sagas COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Never, TypeAlias
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, force_retry, run_command
from durable_core import Cancelled, Durable, GiveUp, Retry
from durable_flow import Saga, Undone, workflow
from durable_flow.runtime import Run, Worker, cancel, signal, start

OPEN = "checkout/open"  # waits inside the block
ALSO_OPEN = "checkout/also-open"
BROKEN = "checkout/broken"  # a bug has failed it inside the block
COMPLETED = "checkout/completed"  # waits after the block
HALF_UNDONE = "checkout/half-undone"  # has refunded, and the release has failed
UNDONE = "checkout/undone"  # has caught `Undone`, and waits after the block
TRIP = "trip/undone"  # has stopped its child, and has failed with `Undone`

# The step `send` was cut off, and each has failed.
UNKNOWN = "debit/unknown"
LOST = "payout/lost"
SUPPLIED = "debit/supplied", "payout/supplied"  # these have got a result, but no revival

# The child of `order/KEY` is `shipment/KEY`, which has failed and cleaned up.
CRASHED = "crashed"  # the parent has lost its worker as it failed, and has noted that
AWAITING = "awaiting"  # the parent is cancelled, and waits for the revived child

CRASH_MARKER = "life:revives:crash:1:deliver"
WAIT_MARKER = "life:revives:awaited"

_LEASE = timedelta(seconds=3)

_Bodies: TypeAlias = dict[str, Callable[[Run[Never]], Awaitable[object]]]


class Shop:
    """The workflows.

    Attributes:
        done: The effects of each workflow.
        errors: What an effect raises instead, by workflow and effect.
        hanging: The workflows whose effects never end.
    """

    def __init__(self) -> None:
        self.done: dict[str, list[str]] = defaultdict(list)
        self.errors: dict[tuple[str, str], Exception] = {}
        self.hanging: set[str] = set()
        self.has_hung = asyncio.Semaphore(0)
        self.bodies = self._sagas() | self._others()

    def _sagas(self) -> _Bodies:
        apply = self._apply

        async def checkout(run: Run[Never]) -> str:
            ending = "completed"
            try:
                async with Saga(run) as saga:
                    saga.undo("release", apply, run.workflow, "release")
                    saga.undo("refund", apply, run.workflow, "refund")
                    await run.step("reserve", apply, run.workflow, "reserve")
                    await run.step("charge", apply, run.workflow, "charge")
                    if not await run.awaiting("approved", bool):
                        raise GiveUp("not approved")
            except Undone as undone:
                ending = str(undone)
            await run.awaiting("close", bool)
            return ending

        async def hotel(run: Run[Never]) -> None:
            await run.awaiting("booked", bool)

        async def trip(run: Run[Never]) -> None:
            async def refuse() -> None:
                await run.awaiting("approved", bool)
                raise GiveUp("not approved")

            async with Saga(run) as saga:
                saga.undo("refund", apply, run.workflow, "refund")
                await asyncio.gather(run.child("hotel", "hotel/1", returns=object), refuse())

        return {one.__name__: workflow(one) for one in (checkout, hotel, trip)}

    def _others(self) -> _Bodies:
        apply = self._apply

        async def debit(run: Run[Never]) -> str:
            return await run.step("send", apply, run.workflow, "send", at_most_once=True)

        async def payout(run: Run[Never]) -> str:
            once = Retry(attempts=1, count_lost=True)
            return await run.step("send", apply, run.workflow, "send", retry=once)

        async def shipment(run: Run[Never]) -> None:
            try:
                await run.step("ship", apply, run.workflow, "ship")
            except GiveUp:
                await run.step("restock", apply, run.workflow, "restock")
                raise

        async def order(run: Run[Never], key: str) -> None:
            if error := self.errors.get((run.workflow, "begin")):
                raise error
            try:
                await run.child("deliver", f"shipment/{key}", returns=object)
            except Cancelled:
                await run.step("refund", apply, run.workflow, "refund")
                raise

        return {one.__name__: workflow(one) for one in (debit, payout, shipment, order)}

    async def _apply(self, caller: str, effect: str) -> str:
        if caller in self.hanging:
            self.has_hung.release()
            await asyncio.Event().wait()
        if error := self.errors.get((caller, effect)):
            raise error
        self.done[caller].append(effect)
        return effect


class _Bug(Exception):
    durable_final = True


async def _settle(store: Durable[Never], shop: Shop) -> None:
    await Worker(store, name="old worker").settle(shop.bodies)


async def _settle_until(store: Durable[Never], shop: Shop, parent: str, marker: str) -> None:
    while marker not in await store.checkpointer.load(parent):
        await _settle(store, shop)
        await asyncio.sleep(0.1)


async def _leave_cut_off_steps(store: Durable[Never], shop: Shop) -> None:
    shop.hanging = {UNKNOWN, LOST, *SUPPLIED}
    async with Worker(store, name="old worker", grace=timedelta(0)).running(shop.bodies):
        for one in sorted(shop.hanging):
            await start(store, one)
            await shop.has_hung.acquire()
    for one in shop.hanging:
        while await store.result(one) is None:
            await _settle(store, shop)
    for one in SUPPLIED:
        await store.checkpointer.supply(one, "send", "by hand")


async def _leave_sagas(store: Durable[Never], shop: Shop) -> None:
    shop.errors[BROKEN, "charge"] = _Bug()
    shop.errors[HALF_UNDONE, "release"] = ConnectionError("the warehouse is unavailable")
    for one in OPEN, ALSO_OPEN, BROKEN, COMPLETED, HALF_UNDONE, UNDONE, TRIP:
        await start(store, one)
    await _settle(store, shop)
    for one in COMPLETED, HALF_UNDONE, UNDONE, TRIP:
        await signal(store, one, "approved", one == COMPLETED)
    await _settle_until(store, shop, TRIP, "durable:undone 1")


async def _leave_crashed_parent(store: Durable[Never], shop: Shop) -> None:
    """The store never hears of the parent's failure, and the next pass ends before the call."""
    parent = f"order/{CRASHED}"
    shop.errors[f"shipment/{CRASHED}", "ship"] = GiveUp("no carrier")
    await start(store, parent, CRASHED)
    worker = Worker(store, name="old worker", limit=1)

    async def last_pass(run: Run[Never]) -> object:
        worker.drain()
        return await shop.bodies["shipment"](run)

    await worker.settle(shop.bodies | {"shipment": last_pass})
    with mock.patch.object(type(store), "fail"):
        await _settle(store, shop)
    shop.errors[parent, "begin"] = ConnectionError("the pass ends here")
    await _settle_until(store, shop, parent, CRASH_MARKER)


async def _leave_waiting_parent_and_die(store: Durable[Never], shop: Shop) -> None:
    parent, child = f"order/{AWAITING}", f"shipment/{AWAITING}"
    shop.errors[child, "ship"] = GiveUp("no carrier")
    await start(store, parent, AWAITING)
    await _settle(store, shop)
    shop.hanging = {child}
    assert await force_retry(store, child)
    async with Worker(store, name="old worker", limit=1).running(shop.bodies):
        await shop.has_hung.acquire()
        await cancel(store, parent)
        await _settle_until(store, shop, parent, WAIT_MARKER)
        die()


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    shop = Shop()
    async with layout.open(url, lease=_LEASE) as store:
        await _leave_cut_off_steps(store, shop)
        await _leave_crashed_parent(store, shop)
        await _leave_sagas(store, shop)
        await _leave_waiting_parent_and_die(store, shop)


if __name__ == "__main__":
    run_command(work, None)
