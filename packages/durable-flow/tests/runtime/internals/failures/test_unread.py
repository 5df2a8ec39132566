"""How a pass settles an exception that nothing has read."""

import asyncio

import pytest
from orders import Orders

from durable_core import Finished
from durable_flow.runtime import Run
from durable_flow.runtime._engine.failures.failures import Failures


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def test_a_suspension_after_the_return_does_not_retry_an_unread_exception(shop, monkeypatch):
    """RUN-CAUGHT-CLEANUP: the return counts, so the next pass runs the postponed cleanup."""
    settle = Failures.settle

    def as_suspended(self, error, *, is_suspended):
        return settle(self, error, is_suspended=True)

    async def order(run: Run):
        async def ship():
            try:
                await shop.step(run, "ship")
            finally:
                await shop.step(run, "release")

        await asyncio.wait([asyncio.create_task(ship())])
        await asyncio.sleep(0)

    monkeypatch.setattr(Failures, "settle", as_suspended)
    assert await shop.run(order, ship=1) == Finished(None)
    assert (shop.tried["ship"], shop.done) == (1, ["release"])
