"""Run with the code of a release: leaves workflows that recover from an exception or a cancel.

    python -m conformance.compatibility.recovery COMMAND LAYOUT URL

work      runs them, until it is killed inside a step of a cleanup
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from conformance.compatibility.writing import die, run_command
from durable_core import Cancelled, Retry
from durable_flow.runtime import Run, Worker, cancel, start

REASON = "the customer left"
RAISED = ["refund/1", "declined/1", "gathered/1"]
CANCELLED = ["cleanup/waiting", "cleanup/retrying", "branches/1", "guardian/1"]
KILLED = "cleanup/killed"
UNNOTICED = "cleanup/unnoticed"  # no worker of the release has seen its cancellation
CHILD = "cleanup/child"


class Declined(Exception):
    """An exception of the application, with an attribute."""

    def __init__(self, code: int) -> None:
        super().__init__(code)
        self.code = code


class Recovery(Workflows):
    """The workflow functions. Each waits for a signal that only the reader of a fixture sends.

    For the reader no step raises, so only the history brings it into an `except` block.
    """

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        raising = self.refund, self.declined, self.gathered
        cancelled = self.cleanup, self.branches, self.guardian
        return {function.__name__: function for function in (*raising, *cancelled)}

    # Recorded exceptions

    async def _decline(self) -> None:
        raise Declined(51)

    async def refund(self, run: Run) -> object:
        try:
            return await self._step(run, "ship", self._refuse)
        except OSError as error:
            refunded = await self._step(run, "refund")
            await run.awaiting("go", str)
            return [repr(error), refunded, await self._step(run, "last")]

    async def declined(self, run: Run) -> object:
        try:
            outcome = await self._step(run, "charge", self._decline)
        except Declined as declined:
            outcome = declined.code
        await run.awaiting("go", str)
        return outcome

    async def gathered(self, run: Run) -> object:
        outcomes = await asyncio.gather(
            self._step(run, "refused", self._refuse),
            self._step(run, "accepted"),
            return_exceptions=True,
        )
        await run.awaiting("go", str)
        return [str(outcome) for outcome in outcomes]

    # Cancelled workflows

    async def _kill(self) -> None:
        die()

    async def _book(
        self, run: Run, item: str, trouble: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        try:
            await self._step(run, f"book {item}")
            await run.awaiting(f"{item} approved", str)
            await self._step(run, f"confirm {item}")
        except Cancelled:
            await self._step(run, f"unbook {item}")
            await self._step(run, f"refund {item}", trouble)
            await run.awaiting(f"{item} refunded", str)
            await self._step(run, f"close {item}")
            raise

    async def cleanup(self, run: Run) -> None:
        troubles = {"cleanup/retrying": self._refuse, KILLED: self._kill}
        await self._book(run, "room", troubles.get(run.workflow))

    async def branches(self, run: Run) -> None:
        outcomes = await asyncio.gather(
            self._book(run, "room"), self._book(run, "car"), return_exceptions=True
        )
        for outcome in outcomes:
            if outcome is not None:
                raise outcome

    async def guardian(self, run: Run) -> None:
        try:
            await run.child("child", CHILD, returns=object)
        except Cancelled:
            await self._step(run, "close")
            raise


async def work(layout: Layout, url: str) -> None:
    """Brings the workflows into their states. The last one kills this process."""
    async with layout.open(url, lease=SOON) as durable:
        patient = Worker(durable, retry=Retry(CENTURY, CENTURY), name="old worker")
        settle = partial(patient.settle, Recovery(old=True).bodies())
        for workflow in *RAISED, *CANCELLED, KILLED, UNNOTICED:
            await start(durable, workflow)
        await settle()
        for workflow in CANCELLED:
            await cancel(durable, workflow, REASON)
        await settle()
        await cancel(durable, KILLED, REASON)
        await settle()


async def cancel_unnoticed(layout: Layout, url: str) -> None:
    """Cancels a workflow while no worker runs."""
    async with layout.open(url) as durable:
        await cancel(durable, UNNOTICED, REASON)


if __name__ == "__main__":
    run_command(work, [*RAISED, *CANCELLED, KILLED, UNNOTICED, CHILD], cancel_unnoticed)
