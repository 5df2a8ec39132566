"""Run with the code of a release: leaves failing workflows whose wakeups are slowed down.

    python -m conformance.compatibility.throttles COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflow as they are.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from datetime import timedelta
from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.snoozes import run_now
from conformance.compatibility.workflows import CENTURY
from conformance.compatibility.writing import die, run_command
from durable_core import Retry, Store
from durable_flow.runtime import Run, Worker, send, signal, start

NEARLY = "order/nearly"  # has one early retry left
SLOWED = "order/slowed"  # has none left, nor have the next three
HELD = "order/held"  # its last message waits for the minute to pass
WOKEN = "order/woken"  # no worker has seen its `durable retry`
POSTPONED = "order/postponed"  # its last message waits for a backoff of less than a minute
RECOVERED = "order/recovered"  # was slowed down at `charge`, and has now failed once at `ship`

_PROMPT_RETRIES = 21  # twenty early ones, after the first, whose backoff the worker had not noted
_PATIENT = Retry(first=CENTURY, most=CENTURY)
_BRIEF = Retry(first=timedelta(seconds=50), most=timedelta(seconds=50))


class Orders:
    """The workflow. It waits for an address while its charge fails.

    Attributes:
        calls: The steps that each workflow has called, also in vain.
        failing: The steps that fail.
    """

    def __init__(self, store: Store) -> None:
        self.calls: dict[str, list[str]] = defaultdict(list)
        self.failing = {"charge", "ship"}
        self._store = store

    async def settle(self, retry: Retry = _PATIENT) -> None:
        """Runs what is due."""
        await Worker(self._store, name="orders", retry=retry).settle({"order": self._order})

    async def nudge(self, workflow: str, times: int = 1, retry: Retry = _PATIENT) -> None:
        """Sends messages, and runs what is due after each."""
        for _ in range(times):
            await send(self._store, workflow, "declined")
            await self.settle(retry)

    async def _order(self, run: Run) -> str:
        address, _ = await asyncio.gather(
            run.awaiting("address", str), run.step("charge", self._call, run.workflow, "charge")
        )
        await run.step("ship", self._call, run.workflow, "ship")
        return address

    async def _call(self, caller: str, step: str) -> None:
        self.calls[caller].append(step)
        if step in self.failing:
            raise ConnectionError("the service is unavailable")


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        orders = Orders(store)

        async def fail_early(workflow: str, times: int, retry: Retry = _PATIENT) -> None:
            await start(store, workflow)
            await orders.settle(retry)
            await orders.nudge(workflow, times, retry)

        await fail_early(RECOVERED, _PROMPT_RETRIES)
        orders.failing.remove("charge")
        await run_now(store, RECOVERED)
        await orders.settle()
        await signal(store, RECOVERED, "address", "Rome")
        await orders.settle()
        orders.failing.add("charge")

        await fail_early(NEARLY, _PROMPT_RETRIES - 1)
        await fail_early(SLOWED, _PROMPT_RETRIES)
        await fail_early(WOKEN, _PROMPT_RETRIES)
        await fail_early(HELD, _PROMPT_RETRIES + 1)
        await fail_early(POSTPONED, _PROMPT_RETRIES + 1, _BRIEF)
        await run_now(store, WOKEN)
        die()


if __name__ == "__main__":
    run_command(work, None)
