"""Run with the code of a release: leaves a transaction whose commit got no answer.

    python -m conformance.compatibility.unanswered_commits COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from typing import cast
from unittest.mock import patch

from conformance.compatibility.desk import LEASE, OUTAGE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Durable
from durable_flow.runtime import Run, Worker, start

# The commit has not landed, and the worker was killed before the step could raise its error.
UNDECIDED = "booking/undecided"


class Shop(Desk):
    """The workflow.

    Attributes:
        passes_left: How often the workflow function may begin before it kills the process.
    """

    passes_left = 100

    async def booking(self, run: Run[object]) -> str:
        """Refunds if its transaction fails. No store could run that operation."""
        if not self.passes_left:
            die()
        self.passes_left -= 1
        try:
            return await run.transact("book", object(), str)
        except ConnectionError as error:
            await run.step("refund", self.apply, run.workflow, "refund")
            return str(error)

    async def settle(self, store: Durable[object]) -> None:
        """Runs what is due."""
        await Worker(store, name="worker").settle([self.booking])


async def work(layout: Layout, url: str) -> None:
    """Cuts off the commit. The next pass kills this process."""
    shop = Shop()
    shop.passes_left = 1
    async with layout.open(url, lease=LEASE) as opened:
        store = cast("Durable[object]", opened)  # the patch below takes any operation
        await start(store, UNDECIDED)
        with patch.object(store.checkpointer, "transact", side_effect=OUTAGE):
            await shop.settle(store)


async def check(layout: Layout, url: str) -> None:
    """Fails unless the error is stored."""
    async with layout.open(url) as store:
        await check_markers(store, [(UNDECIDED, "life:commit:1:book")])


if __name__ == "__main__":
    run_command(work, None, after_kill=check)
