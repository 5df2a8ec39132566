"""Run with the code of a release: leaves shielded and cancellable children, and steps that
`give_up=` has abandoned.

    python -m conformance.compatibility.shields COMMAND LAYOUT URL

work      runs them until they wait, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from conformance.compatibility.layouts import Layout
from conformance.compatibility.recovery import REASON
from conformance.compatibility.workflows import CENTURY, Workflows
from conformance.compatibility.writing import die, run_command
from durable_core import Cancelled, Retry
from durable_flow.runtime import Run, Worker, cancel, signal, start

# No worker of the release has seen the cancellation of a workflow with the key "unnoticed".
SHIELDING = ["shielding/noticed", "shielding/unnoticed"]
ABANDONING = ["abandoning/noticed", "abandoning/unnoticed"]
DECIDED = "racing/decided"  # its child has lost, and is in its cleanup
UNDECIDED = "racing/undecided"
STARTED = [*SHIELDING, *ABANDONING, DECIDED, UNDECIDED]


def child_of(parent: str) -> str:
    """Returns the id of a workflow's child."""
    return f"delivery/{parent}"


CHILDREN = [child_of(parent) for parent in (*SHIELDING, DECIDED, UNDECIDED)]


class Shields(Workflows):
    """The workflow functions. Each cleanup waits for a signal that only the reader sends."""

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = self.delivery, self.shielding, self.racing, self.abandoning
        return {function.__name__: function for function in functions}

    async def _refund(self, run: Run) -> None:
        await self._step(run, "refund")
        await run.awaiting("refunded", str)
        await self._step(run, "close")

    async def delivery(self, run: Run) -> object:
        try:
            await run.awaiting("arrived", str)
        except Cancelled:
            await self._refund(run)
            raise
        return await self._step(run, "deliver")

    async def shielding(self, run: Run) -> None:
        try:
            await asyncio.shield(run.child("delivery", child_of(run.workflow), returns=str))
            await self._step(run, "invoice")
        except Cancelled:
            await self._refund(run)
            raise

    async def racing(self, run: Run) -> object:
        delivering = asyncio.ensure_future(
            run.child("delivery", child_of(run.workflow), returns=str, cancellable=True)
        )
        collecting = asyncio.ensure_future(run.awaiting("collected", str))
        done, pending = await asyncio.wait(
            [delivering, collecting], return_when=asyncio.FIRST_COMPLETED
        )
        for task in pending:
            task.cancel()
        await run.awaiting("go", str)
        return [done.pop().result(), await self._step(run, "last")]

    async def abandoning(self, run: Run) -> None:
        """For the reader "release" would succeed, so only `give_up=` keeps it from running."""
        try:
            try:
                await self._step(run, "pack")
            finally:
                await self._step(run, "release", self._refuse)
        except Cancelled:
            await self._refund(run)
            raise


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows until they wait."""
    functions = Shields(old=True).bodies()
    async with layout.open(url) as store:
        patient = Worker(store, retry=Retry(CENTURY, CENTURY), name="old worker")
        for workflow in STARTED:
            await start(store, workflow)
        await patient.settle(functions)

        await cancel(store, "shielding/noticed", REASON)
        await cancel(store, "abandoning/noticed", REASON, give_up="release")
        await signal(store, DECIDED, "collected", "under the release")
        await patient.settle(functions)
        die()


async def cancel_unnoticed(layout: Layout, url: str) -> None:
    """Cancels workflows while no worker runs."""
    async with layout.open(url) as store:
        await cancel(store, "shielding/unnoticed", REASON)
        await cancel(store, "abandoning/unnoticed", REASON, give_up="release")


if __name__ == "__main__":
    run_command(work, [*STARTED, *CHILDREN], cancel_unnoticed)
