"""Run with the code of a release: leaves a `run.children` whose groups have traded slots.

    python -m conformance.compatibility.child_groups COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Store
from durable_flow.runtime import Run, Worker, signal, start, workflows

PAYOUT = "pay_all/1"
AT_ONCE = 3
SELLERS = range(54)  # enough for groups, each of which begins with one slot

# These wait for a signal: the first of each group, and more of the first group. The other groups
# have ended and given it their slots, so it runs three of them, and one has yet to begin.
STUCK = 0, 1, 2, 3, 6, 9
RUNNING = {0, 3, 6}


class Payouts:
    """The workflows.

    Attributes:
        begun: The sellers whose child has begun, in this process.
        ended: Those whose child has ended.
    """

    def __init__(self) -> None:
        self.begun: list[int] = []
        self.ended: list[int] = []

    async def pay_all(self, run: Run) -> list[int]:
        """Has a child for each seller."""
        return await run.children("pay", "pay", list(SELLERS), returns=int, at_once=AT_ONCE)

    async def pay(self, run: Run) -> int:
        """Notes its beginning and its end."""
        seller = await run.input(int)
        await run.step("begin", _note, self.begun, seller)
        if seller in STUCK:
            await run.awaiting("go", bool)
        await run.step("end", _note, self.ended, seller)
        return seller

    async def release(self, store: Store, *sellers: int) -> None:
        """Signals the children of these sellers, and runs what is due."""
        for child in await workflows(store, prefix="pay/", state="waiting"):
            if int(child.workflow.rpartition("/")[2]) in sellers:
                await signal(store, child.workflow, "go", True)
        await Worker(store, name="worker").settle([self.pay_all, self.pay])


async def _note(sellers: list[int], seller: int) -> None:
    sellers.append(seller)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    payouts = Payouts()
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await start(store, PAYOUT)
        await payouts.release(store)
        await payouts.release(store, 1, 2)
        assert set(payouts.begun) - set(payouts.ended) == RUNNING
        die()


if __name__ == "__main__":
    run_command(work, None)
