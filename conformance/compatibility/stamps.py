"""Run with the code of a release: leaves claims with the stamps of crossings, held and released.

    python -m conformance.compatibility.stamps COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

import asyncio
from typing import Never, cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import die, run_command, until_waiting
from durable_core import Store
from durable_flow import workflow
from durable_flow.runtime import Run, Worker

# The keys of `convoy`. Each has started its first two trucks, which wait for "go".
RELEASED = "released"
HELD = "held"  # its worker was killed in the pass that started them


class Depot:
    """The workflows.

    Attributes:
        driven: The id of each truck that has driven.
        hanging: The keys of the convoys that never end their first pass.
    """

    def __init__(self) -> None:
        self.driven: list[str] = []
        self.hanging: set[str] = set()

        @workflow
        async def truck(run: Run[Never], waits: bool) -> None:
            if waits:
                await run.awaiting("go", bool)
            await run.step("drive", self._drive, run.workflow)

        @workflow
        async def convoy(run: Run[Never], key: str) -> None:
            first, second, last = self.trucks_of(key)
            await asyncio.gather(
                run.child("first", first, True, returns=object),
                run.child("second", second, True, returns=object),
                run.step("fuel", self._fuel, key),
            )
            await run.child("last", last, False, returns=object)

        self.convoy = convoy
        self.functions = (truck, convoy)

    def trucks_of(self, key: str) -> list[str]:
        """Returns the ids of a convoy's children."""
        return [f"truck/{key}-{number}" for number in range(3)]

    async def _drive(self, truck: str) -> None:
        self.driven.append(truck)

    async def _fuel(self, key: str) -> None:
        if key in self.hanging:
            await asyncio.Event().wait()


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    depot = Depot()
    depot.hanging.add(HELD)
    async with layout.open(url, lease=SOON) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await depot.convoy.start(store, RELEASED, RELEASED)
        await Worker(store, name="worker").settle(depot.functions)
        await depot.convoy.start(store, HELD, HELD)
        async with Worker(store, name="worker").running(depot.functions):
            for truck in depot.trucks_of(HELD)[:2]:
                while not await store.checkpointer.load(truck):  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
                await until_waiting(store, truck)
            die()


if __name__ == "__main__":
    run_command(work, None)
