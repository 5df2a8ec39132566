"""Run with the code of a release: leaves late signals, repeated waits and pending asyncio timers.

    python -m conformance.compatibility.deadlines COMMAND LAYOUT URL

work      runs them until they wait, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the functions as they are, also their names.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from conformance.compatibility.writing import die, run_command
from durable_flow.runtime import Again, Run, Worker, signal, start

LATE = "reminder/late"  # its signal came after the first wait, and the second has not begun
OPEN = "reminder/open"  # it is at the second wait
OVERDUE = "reminder/overdue"  # the timeout of its second wait has passed
ANSWERED = "reminder/answered"  # its second wait has taken a signal
MONTHLY = "monthly/1"  # it has a late signal, and returns `Again` next
DISTANT = "timeout/distant"  # its timeout is a century away
TIMERS = ["timeout/overdue", "wait_for/overdue", "sleep/overdue", DISTANT]
STARTED = [LATE, OPEN, OVERDUE, ANSWERED, MONTHLY, *TIMERS]


class Deadlines(Workflows):
    """The workflow functions. For the reader only the deadlines of the release expire."""

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = self.reminder, self.monthly, self.timeout, self.wait_for, self.sleep
        return {function.__name__: function for function in functions}

    def _patience(self, run: Run) -> timedelta:
        """An `asyncio.sleep` that is shorter than the lease would hold the worker."""
        return 2 * self._short if run.workflow.endswith("/overdue") else CENTURY

    # Signals

    async def _miss_payment(self, run: Run) -> str:
        timeout = timedelta(0) if self.old else CENTURY
        return await run.awaiting("paid", str, timeout=timeout, default="unpaid")

    async def reminder(self, run: Run) -> object:
        first = await self._miss_payment(run)
        await run.awaiting("reminded", str)
        second = await run.awaiting("paid", str, timeout=self._patience(run), default="unpaid")
        await run.awaiting("go", str)
        return [first, second, await self._step(run, "last")]

    async def monthly(self, run: Run) -> object:
        if await run.input(int) == 2:
            return await run.awaiting("paid", str, timeout=timedelta(0), default="unpaid")
        await self._miss_payment(run)
        await run.awaiting("go", str)
        return Again(2)

    # Timers of asyncio

    async def timeout(self, run: Run) -> object:
        try:
            async with asyncio.timeout(self._patience(run).total_seconds()):
                approval = await run.awaiting("approval", str)
        except TimeoutError:
            approval = "nobody"
        return [approval, await self._step(run, "last")]

    async def wait_for(self, run: Run) -> object:
        seconds = self._patience(run).total_seconds()
        try:
            approval = await asyncio.wait_for(run.awaiting("approval", str), seconds)
        except TimeoutError:
            approval = "nobody"
        return [approval, await self._step(run, "last")]

    async def sleep(self, run: Run) -> object:
        approving = asyncio.create_task(run.awaiting("approval", str))
        sleeping = asyncio.create_task(asyncio.sleep(self._patience(run).total_seconds(), "nobody"))
        done, pending = await asyncio.wait(
            [approving, sleeping], return_when=asyncio.FIRST_COMPLETED
        )
        for task in pending:
            task.cancel()
        return [done.pop().result(), await self._step(run, "last")]


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows until they wait."""
    functions = Deadlines(old=True).bodies()
    async with layout.open(url, lease=SOON) as store:
        worker = Worker(store, name="old worker")
        for workflow in STARTED:
            await start(store, workflow, 1)
        for workflow in OPEN, OVERDUE, ANSWERED:
            await signal(store, workflow, "reminded", "yes")
        await worker.settle(functions)

        for workflow in LATE, ANSWERED, MONTHLY:
            await signal(store, workflow, "paid", "under the release")
        await worker.settle(functions)
        die()


if __name__ == "__main__":
    run_command(work, STARTED)
