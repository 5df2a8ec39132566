"""When the engine decides whether a call is in a cleanup."""

import pytest
from cleanup_blocks import CANCELLED, Shop, directly, gathered, in_finally, landings
from orders import ORDER

from durable_core import Finished, keys
from durable_flow.runtime import Run, start
from durable_flow.runtime._engine.cancellation import cleanups


@pytest.fixture
def shop(policy):
    return Shop(policy)


async def test_a_choice_that_an_older_worker_has_recorded_stays(shop, caplog):
    """RUN-CANCEL-CLEANUP, RUN-CANCEL-LANDED"""

    async def order(run: Run):
        await in_finally(lambda: shop.step(run, "train"), lambda: directly(shop, run))

    await start(shop.store, ORDER)
    point = {"call": "give back", "at": shop.clock.now().isoformat()}
    for key, value in {"train": "train", keys.CANCEL: "enough", keys.CANCELLED: point}.items():
        await shop.store.checkpointer.supply(ORDER, key, value)
    assert await shop.work(order) == CANCELLED
    assert shop.done == []
    assert len(landings(caplog)) == 1


async def test_a_pass_without_a_cancellation_looks_at_no_code(shop, monkeypatch):
    async def order(run: Run):
        await in_finally(lambda: shop.step(run, "train"), lambda: gathered(shop, run))

    monkeypatch.setattr(cleanups, "running_frames", None)
    assert await shop.run(order) == Finished(None)
