"""Run with the code of a release: leaves workflows that only core's worker has run.

    python -m conformance.compatibility.small_engine COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

import asyncio
from datetime import timedelta
from typing import Never

from conformance.compatibility.desk import LEASE, OUTAGE, Desk
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, run_command
from durable_core import Durable, Retry, Run, StepFailed, Worker, send, signal, start

FINISHED = "order/finished"
WAITING = "order/waiting"  # for its approval, after two parallel steps and a patch
RETRYING = "order/retrying"  # its "ship" has failed once, and is past its `give_up_after`
REFUNDED = "order/refunded"  # its "ship" was refused, and it waits in the handler after the refund
FAILED = "order/failed"  # a bug has failed it before its "ship"
CUT_OFF = "order/cut-off"  # its worker was killed in its "ship"

SLEEPING = "trial/sleeping"  # its sleep is over
CART = "cart/1"  # has read "tea", and no worker has seen "jam"

_SHIPPING = Retry(timedelta(seconds=20), timedelta(seconds=20), give_up_after=timedelta(minutes=1))


class Refusal(Exception):
    """The carrier does not take the parcel."""


class Shop(Desk):
    """The workflows."""

    async def order(self, run: Run) -> str:
        """Ships after an approval, and refunds if that fails."""
        item = await run.input(str)
        await asyncio.gather(
            run.step("charge", self.apply, run.workflow, "charge"),
            run.step("pack", self.apply, run.workflow, "pack"),
        )
        if await run.patched("insure"):
            await run.step("insure", self.apply, run.workflow, "insure")
        await run.awaiting("approved", bool)
        if run.workflow in self.broken:
            raise Bug("no address")
        try:
            await run.step(
                "ship", self.apply, run.workflow, "ship", retry=_SHIPPING, failures=(Refusal,)
            )
        except StepFailed as failed:
            await run.step("refund", self.apply, run.workflow, "refund")
            await run.awaiting("noted", bool)
            return failed.kind
        return item

    async def trial(self, run: Run) -> str:
        """Returns the time at which it began, after a sleep."""
        began = await run.now("began")
        await run.sleep("trial", timedelta(seconds=30))
        return began.isoformat()

    async def cart(self, run: Run) -> list[list[str]]:
        """Returns what each of two reads has found."""
        first = await run.receive("first", str, after=None)
        second = await run.receive("second", str, after=first[-1].key)
        return [[entry.value for entry in read] for read in (first, second)]

    async def settle(self, store: Durable[Never]) -> None:
        """Runs one workflow at a time, so that the kill cuts off no other."""
        await Worker(store, limit=1).settle([self.order, self.trial, self.cart])


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states. The last one kills this process."""
    shop = Shop()
    shop.errors = {(RETRYING, "ship"): OUTAGE, (REFUNDED, "ship"): Refusal("too heavy")}
    shop.broken = {FAILED}
    shop.fatal = CUT_OFF, "ship"
    async with layout.open(url, lease=LEASE) as store:
        for one in FINISHED, WAITING, RETRYING, REFUNDED, FAILED, CUT_OFF:
            await start(store, one, "tea")
        for one in SLEEPING, CART:
            await start(store, one)
        await send(store, CART, "tea")
        for one in FINISHED, RETRYING, REFUNDED, FAILED:
            await signal(store, one, "approved", True)
        await shop.settle(store)
        await signal(store, CUT_OFF, "approved", True)
        await shop.settle(store)


async def send_unseen(layout: Layout, url: str) -> None:
    """Sends the message that no worker sees."""
    async with layout.open(url) as store:
        await send(store, CART, "jam")


if __name__ == "__main__":
    run_command(work, None, after_kill=send_unseen)
