"""Orders that are cancelled after a deploy has changed their steps."""

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, cancel

CANCELLED = Failed("", cancelled=True)


class Shop(Orders):
    """Its steps return nothing, except those whose names begin with "get"."""

    def act(self, what: str) -> None:
        self.apply(what)

    async def act_later(self, what: str) -> None:
        self.apply(what)

    def step(self, run, what, **options):
        function = self.do if what.startswith("get") else self.act_later
        return run.step(what, function, what, **options)

    async def cancel_after_deploy(self, old, new):
        """Returns how the new code ends. `done` is then what it has run."""
        assert await self.run(old) is None
        self.done.clear()
        await cancel(self.store, ORDER)
        return await self.work(new)


def missed_by(ended):
    """Returns the list of calls for which the cancellation of a failed order is refused."""
    assert not ended.cancelled
    return ended.reason.partition("its cleanup would miss ")[2].partition(":")[0]


def saga(shop, *steps, later=()):
    """Its cleanup is one step, whose name lists the steps that it has seen."""

    async def order(run: Run):
        seen = []
        try:
            for step in steps:
                await shop.step(run, step)
                seen.append(step)
            await run.awaiting("shipped", bool)
            for step in later:
                await shop.step(run, step)
        except Cancelled:
            await shop.step(run, " ".join(["undo", *seen]))
            raise

    return order


def plain_saga(shop, *steps):
    @workflow
    def order(run: BlockingRun) -> None:
        seen = []
        try:
            for step in steps:
                run.step(step, shop.apply if step.startswith("get") else shop.act, step)
                seen.append(step)
            run.awaiting("shipped", bool)
        except Cancelled:
            undo = " ".join(["undo", *seen])
            run.step(undo, shop.act, undo)
            raise

    return order


KINDS = pytest.mark.parametrize("kind", [saga, plain_saga], ids=["async", "def"])


def rental(shop, first=(), then=(), name=""):
    """Its cleanup waits for longer than one `work`."""

    async def order(run: Run):
        for step in (*first, f"rent{name}", *then):
            await shop.step(run, step)
        try:
            await run.awaiting(f"go{name}", bool)
        finally:
            await run.sleep(f"draining{name}", 15 * HOUR)
            await shop.step(run, f"give back{name}")

    return order
