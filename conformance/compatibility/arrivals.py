"""Run with the code of a release: leaves failing workflows that arrivals have retried early.

    python -m conformance.compatibility.arrivals COMMAND LAYOUT URL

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
from durable_flow.runtime import Run, Worker, send, signal, start

# Two failures of each have counted, and its backoff ends in decades.
MESSAGED = "invoice/messaged"
FLOODED = "invoice/flooded"  # has failed more often than its policy has attempts
REPEATED = "invoice/repeated"  # has got one signal several times
UNSEEN = "invoice/unseen"  # no worker has seen its last message
ALL = MESSAGED, FLOODED, REPEATED, UNSEEN

_MESSAGES = {MESSAGED: 3, FLOODED: 25, UNSEEN: 3}
_DECADES = timedelta(days=365 * 30)
_PATIENT = Retry(first=_DECADES, most=_DECADES, attempts=20)


class Billing:
    """The workflow.

    Attributes:
        calls: The steps that each workflow has called, also in vain.
        is_down: Whether the step `charge` fails.
    """

    def __init__(self) -> None:
        self.calls: dict[str, list[str]] = defaultdict(list)
        self.is_down = True

    async def settle(self, store: Durable[Never]) -> None:
        """Runs what is due."""
        await Worker(store, name="billing", retry=_PATIENT).settle({"invoice": self._invoice})

    async def _invoice(self, run: Run[Never]) -> str:
        await run.step("draft", self._call, run.workflow, "draft")
        await run.step("charge", self._call, run.workflow, "charge")
        return await run.awaiting("receipt", str)

    async def _call(self, caller: str, step: str) -> None:
        self.calls[caller].append(step)
        if step == "charge" and self.is_down:
            raise ConnectionError("the bank is unavailable")


async def send_receipt(store: Durable[Never], workflow: str) -> None:
    """Sends a signal, which is the same one each time."""
    await signal(store, workflow, "receipt", "paid", once="event 1")


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    billing = Billing()
    async with layout.open(url) as store:
        for one in ALL:
            await start(store, one)
        await billing.settle(store)
        for one, count in _MESSAGES.items():
            for _ in range(count):
                await send(store, one, "declined")
                await billing.settle(store)
        for _ in range(3):
            await send_receipt(store, REPEATED)
            await billing.settle(store)
        await send(store, UNSEEN, "declined")
        die()


if __name__ == "__main__":
    run_command(work, None)
