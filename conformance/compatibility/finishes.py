"""Run with the code of a release: leaves sagas before, at and past `Saga.finish`.

    python -m conformance.compatibility.finishes COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflow as they are.
"""

from __future__ import annotations

from collections import defaultdict
from datetime import timedelta
from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Durable, Retry
from durable_flow import Saga, Undone, workflow
from durable_flow.runtime import Run, Worker, cancel, signal, start

# Before the point of no return, which is the step `ship`
BEFORE = "checkout/before", "checkout/also-before"  # each waits for its approval
BROKEN = "checkout/broken"  # a bug has failed it

# At that point
RETRYING = "checkout/retrying", "checkout/also-retrying"
CANCELLED = "checkout/cancelled"  # retries too, and the cancellation waits for the answer
CUT_OFF = "checkout/cut-off"  # its worker was killed in the first attempt

# Past it
SHIPPED = "checkout/shipped"  # retries the step below
REFUSED = "checkout/refused"  # has refunded, and retries the other undo

_LEASE = timedelta(seconds=3)


class Shop:
    """The workflow.

    Attributes:
        done: The effects of each workflow.
        errors: What an effect raises instead, by workflow and effect.
        fatal: The workflow and the effect that kill the process.
    """

    def __init__(self) -> None:
        self.done: dict[str, list[str]] = defaultdict(list)
        self.errors: dict[tuple[str, str], Exception] = {}
        self.fatal: tuple[str, str] | None = None
        apply = self._apply

        async def checkout(run: Run[Never]) -> str:
            try:
                async with Saga(run) as saga:
                    saga.undo("release", apply, run.workflow, "release")
                    saga.undo("refund", apply, run.workflow, "refund")
                    await run.step("charge", apply, run.workflow, "charge")
                    await run.awaiting("approved", bool)
                    await saga.finish("ship", apply, run.workflow, "ship", failures=(LookupError,))
                    await run.step("mail", apply, run.workflow, "mail", retry=Retry.forever())
            except Undone as undone:
                return f"{undone.kind} in {undone.key}"
            return "shipped"

        self.bodies = [workflow(checkout)]

    async def _apply(self, caller: str, effect: str) -> str:
        if (caller, effect) == self.fatal:
            die()
        if error := self.errors.get((caller, effect)):
            raise error
        self.done[caller].append(effect)
        return effect


class _Bug(Exception):
    durable_final = True


async def _settle(store: Durable[Never], shop: Shop) -> None:
    """Runs one workflow at a time, so that the kill cuts off no other."""
    await Worker(store, name="old worker", limit=1).settle(shop.bodies)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states. The last one kills this process."""
    outage = ConnectionError("the service is unavailable")
    shop = Shop()
    shop.errors = {(one, "ship"): outage for one in (*RETRYING, CANCELLED)}
    shop.errors[BROKEN, "charge"] = _Bug()
    shop.errors[SHIPPED, "mail"] = outage
    shop.errors[REFUSED, "ship"] = LookupError("no such address")
    shop.errors[REFUSED, "release"] = outage
    shop.fatal = CUT_OFF, "ship"
    approved = *RETRYING, CANCELLED, SHIPPED, REFUSED

    async with layout.open(url, lease=_LEASE) as store:
        for one in *BEFORE, BROKEN, CUT_OFF, *approved:
            await start(store, one)
        await _settle(store, shop)
        for one in approved:
            await signal(store, one, "approved", True)
        await _settle(store, shop)
        await cancel(store, CANCELLED)
        await _settle(store, shop)
        await signal(store, CUT_OFF, "approved", True)
        await _settle(store, shop)


if __name__ == "__main__":
    run_command(work, None)
