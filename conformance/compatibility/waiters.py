"""Run with the code of a release: leaves holds with their waiters, and waiters of `result_of`.

    python -m conformance.compatibility.waiters COMMAND LAYOUT URL

work      runs them, until it is killed inside a hold
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import chain

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from conformance.compatibility.writing import die, run_command
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, signal, start
from durable_flow.waiting import result_of

STOCK = Limit("stock", at_once=1)
ACCOUNT = Limit("account", at_once=1)
PRINTER = Limit("printer", at_once=1)

# For each limit: its holder, and then its waiters in the order in which they asked.
LINES = {
    STOCK: ["block/holder", "block/c", "single/a", "block/b"],
    ACCOUNT: ["whole/holder", "whole/b", "whole/a"],
    PRINTER: ["printing/killed", "printing/waiter"],
}
NOTIFIED = "follower/notified"  # in the queue "other", whose worker has not run since the notice
# Each waiter of `result_of`, and the workflow that it waits for.
AWAITED = {
    "follower/served": "launch/past",  # it has recorded the end
    NOTIFIED: "launch/recent",
    "follower/waiting": "launch/future",
    "patient/1": "launch/future",
    "impatient/1": "launch/never",  # its timeout has passed
}
STARTED = [*sorted(set(AWAITED.values())), *AWAITED, *chain(*LINES.values())]


class Waiters(Workflows):
    """The workflow functions."""

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = (
            *(self.block, self.single, self.printing),
            *(self.launch, self.follower, self.patient, self.impatient),
        )

        @workflow(name="whole", limit=ACCOUNT)
        async def whole(run: Run) -> list[object]:
            return await self._count_and_book(run)

        return {"whole": whole, **{function.__name__: function for function in functions}}

    # Holds

    async def _count_and_book(self, run: Run) -> list[object]:
        counted = await self._step(run, "count")
        await run.awaiting("go", str)
        return [counted, await self._step(run, "book")]

    async def block(self, run: Run) -> object:
        async with run.hold("stock", STOCK):
            return await self._count_and_book(run)

    async def single(self, run: Run) -> object:
        return await self._step(run, "book", limit=STOCK)

    async def _kill(self) -> None:
        die()

    async def printing(self, run: Run) -> object:
        async with run.hold("printer", PRINTER):
            counted = await self._step(run, "count")
            await run.awaiting("go", str)
            return [counted, await self._step(run, "book", self._kill)]

    # `result_of`

    async def launch(self, run: Run) -> str:
        return await run.awaiting("date", str)

    async def _follow(self, run: Run, waiting: Awaitable[object]) -> object:
        ended = await waiting
        await run.awaiting("go", str)
        return [repr(ended), await self._step(run, "last")]

    async def follower(self, run: Run) -> object:
        return await self._follow(run, result_of(run, "launch", AWAITED[run.workflow], str))

    async def patient(self, run: Run) -> object:
        awaited = AWAITED[run.workflow]
        return await self._follow(run, result_of(run, "launch", awaited, str, timeout=CENTURY))

    async def impatient(self, run: Run) -> object:
        awaited = AWAITED[run.workflow]
        return await self._follow(run, result_of(run, "launch", awaited, str, timeout=self._short))


async def work(layout: Layout, url: str) -> None:
    """Brings the workflows into their states. The last one kills this process."""
    functions = Waiters(old=True).bodies()
    async with layout.open(url, lease=SOON) as store, layout.open(url, "other") as other:
        for one in STARTED:
            of_queue = other if one == NOTIFIED else store
            await start(of_queue, one)
            await Worker(of_queue, name="old worker").settle(functions)

        worker = Worker(store, name="old worker")
        await signal(store, "launch/past", "date", "May")
        await signal(store, "launch/recent", "date", "June")
        await worker.settle(functions)
        await signal(store, "printing/killed", "go", "yes")
        await worker.settle(functions)


if __name__ == "__main__":
    run_command(work, STARTED)
