"""How often a failure makes the engine search the history that lies ahead."""

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import (
    Finished,
    Run,
    signal,
)
from durable_core._engine.added.ahead import HistoryAhead


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def deploy(shop, old, new, **outages):
    """Runs the old code until it waits, and the new code from the delivery on."""
    assert await shop.run(old) is None
    shop.done.clear()
    shop.outages.update(outages)
    await signal(shop.store, ORDER, "delivered", True)
    return await shop.work(new)


async def test_the_failures_of_an_each_share_one_search(shop, monkeypatch):
    """RUN-ADDED-FAILURE: only a result or a child counts as history that lies ahead."""
    find, searches = HistoryAhead.find, []

    def counted(self, reach, called):
        searches.append(reach)
        return find(self, reach, called)

    async def old(run: Run):
        await run.sleep("pause", HOUR)
        await run.awaiting("delivered", bool)

    async def new(run: Run):
        try:
            await run.each("notice", shop.do, ["mail", "text"])
        except Exception:
            return await shop.step(run, "call")

    monkeypatch.setattr(HistoryAhead, "find", counted)
    assert await deploy(shop, old, new, mail=1, text=1) == Finished("call")
    assert len(searches) == 1  # for both steps
