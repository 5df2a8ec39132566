"""Run with the code of a release: leaves cancelled workflows in a protected cleanup, and behind a
step that a deploy has added.

    python -m conformance.compatibility.cleanups COMMAND LAYOUT URL

work      runs them, until it is killed inside a protected step
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from conformance.compatibility.layouts import Layout
from conformance.compatibility.recovery import REASON
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from conformance.compatibility.writing import die, run_command
from durable_core import Cancelled, Retry
from durable_flow.runtime import Run, Worker, cancel, start

RETRYING = "protected/retrying"  # the worker retries its cleanup step
PASSED = "protected/passed"  # it has left the cleanup, and has got `Cancelled` behind it
KILLED = "protected/killed"
BACKOFF = "backoff/1"  # its cleanup step has `retry=`, and a sibling waits for `Cancelled`
EXHAUSTED = "exhausted/1"  # its cleanup step has used up its retries
SKIPPED = "skipping/noticed"
UNNOTICED = "skipping/unnoticed"  # no worker of the release has seen its cancellation
UNSEEN = "unseen/1"  # its added step has a result, so `Cancelled` has landed there
STARTED = [RETRYING, PASSED, KILLED, BACKOFF, EXHAUSTED, SKIPPED, UNNOTICED, UNSEEN]


class Cleanups(Workflows):
    """The workflow functions. Each cleanup waits for a signal that only the reader sends.

    Attributes:
        is_deployed: Whether the functions have their added steps.
        troubles: What the step "release" does first, by workflow.
    """

    def __init__(self, *, old: bool) -> None:
        super().__init__(old=old)
        self.is_deployed = not old
        self.troubles = dict.fromkeys([RETRYING, PASSED, KILLED], self._refuse)

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = self.protected, self.backoff, self.exhausted, self.skipping, self.unseen
        return {function.__name__: function for function in functions}

    async def _refund(self, run: Run) -> None:
        await self._step(run, "refund")
        await run.awaiting("refunded", str)
        await self._step(run, "close")

    # A cancellation that comes inside `finally`

    async def _pack(
        self, run: Run, trouble: Callable[[], Awaitable[None]] | None, **options: object
    ) -> None:
        try:
            await self._step(run, "pack")
        finally:
            await self._step(run, "release", trouble, **options)
            await self._step(run, "tidy")
        await self._step(run, "ship")

    async def protected(self, run: Run) -> None:
        try:
            await self._pack(run, self.troubles.get(run.workflow))
        except Cancelled:
            await self._refund(run)
            raise

    async def backoff(self, run: Run) -> None:
        async def approve() -> None:
            try:
                await run.awaiting("approved", str)
            except Cancelled:
                await self._refund(run)
                raise

        pause = 2 * SOON if self.old else CENTURY
        packing = self._pack(run, self._refuse, retry=Retry(pause, pause))
        for outcome in await asyncio.gather(packing, approve(), return_exceptions=True):
            if outcome is not None:
                raise outcome

    async def exhausted(self, run: Run) -> None:
        try:
            await run.awaiting("approved", str)
        except Cancelled:
            await self._step(run, "release", self._refuse, retry=Retry(attempts=1))
            await self._refund(run)
            raise

    # A cancellation after a deploy

    async def _charge(self, run: Run) -> None:
        try:
            await self._step(run, "charge")
            await run.awaiting("shipped", str)
        except Cancelled:
            await self._refund(run)
            raise

    async def _audit(self, workflow: str) -> None:
        await self._effect(f"{workflow} audit")

    async def skipping(self, run: Run) -> None:
        if self.is_deployed:
            await run.step("audit", self._audit, run.workflow)
        await self._charge(run)

    async def unseen(self, run: Run) -> None:
        try:
            if self.is_deployed:
                await self._step(run, "audit")
            await self._charge(run)
        except Cancelled:
            await run.awaiting("refunded", str)
            await self._step(run, "apologize")
            raise


async def _kill() -> None:
    die()


async def work(layout: Layout, url: str) -> None:
    """Brings the workflows into their states. The last one kills this process."""
    cleanups = Cleanups(old=True)
    async with layout.open(url, lease=SOON) as store:
        patient = Worker(store, retry=Retry(CENTURY, CENTURY), name="old worker")
        for workflow in STARTED:
            await start(store, workflow)
        await patient.settle(cleanups.bodies())

        cleanups.is_deployed = True
        del cleanups.troubles[PASSED]
        for workflow in RETRYING, PASSED, BACKOFF, EXHAUSTED, SKIPPED, UNSEEN:
            await cancel(store, workflow, REASON)
        await patient.settle(cleanups.bodies())

        cleanups.troubles[KILLED] = _kill
        await cancel(store, KILLED, REASON)
        await patient.settle(cleanups.bodies())


async def cancel_unnoticed(layout: Layout, url: str) -> None:
    """Cancels a workflow while no worker runs."""
    async with layout.open(url) as store:
        await cancel(store, UNNOTICED, REASON)


if __name__ == "__main__":
    run_command(work, STARTED, cancel_unnoticed)
