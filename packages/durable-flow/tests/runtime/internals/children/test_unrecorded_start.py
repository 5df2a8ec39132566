"""A race that a worker has decided without recording the start of its child."""

import asyncio

import pytest
from crashed_races import ID, crash, end_child, first_of
from shop import HOUR, Shop

from durable_core import Cancelled, Finished
from durable_flow.runtime import cancel, signal


@pytest.mark.parametrize("names", [("sleep", "child"), ("child", "sleep")])
@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_what_an_older_worker_has_decided_stays(names, is_cancelled, policy, monkeypatch):
    """RUN-CHILD-UNRECORDED: that worker has left the start unrecorded."""
    shop, seen = Shop(), []

    async def booking(run):
        try:
            winner = await first_of(run, *names)
            await run.step("act", shop.note, winner)
        except Cancelled:
            winner = "cancelled"
            await run.step("undo", shop.note, winner)
        seen.append(winner)
        await run.awaiting("closed", bool)
        return winner

    assert await crash(shop, booking, "child:quote".__eq__)
    await end_child(shop)
    if is_cancelled:
        await cancel(shop.store, ID)
    with monkeypatch.context() as patch:
        skipped = "durable_flow.runtime.worker._turn.turn.record_ended_children"
        patch.setattr(skipped, lambda _: asyncio.sleep(0), raising=False)
        await shop.settle({"booking": booking}, 2 * HOUR)
    await signal(shop.store, ID, "closed", True)
    await shop.settle({"booking": booking}, cache=policy)
    assert await shop.result(ID) == Finished(seen[0])
    assert shop.log == seen[:1]
