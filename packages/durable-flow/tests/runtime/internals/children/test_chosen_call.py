"""A revived family in which an older worker has chosen the call that is cancelled."""

import asyncio

from timed_family import Family, send
from timed_world import in_virtual_time

from durable_core import Cancelled
from durable_flow.runtime._engine.cancellation.gate import Gate


def branches_that_clean_up():
    async def branch(run, item):
        try:
            await send(run, item)
        except Cancelled:
            await family.step(run, f"restock {item}")
            raise

    async def body(run):
        await asyncio.gather(branch(run, "a"), branch(run, "b"))

    family = Family(body)
    return family


@in_virtual_time
async def test_a_call_beside_the_chosen_one_is_given_up_after_an_older_worker(monkeypatch):
    """RUN-REVIVED-GIVE-UP"""
    monkeypatch.setattr(Gate, "_is_beside_chosen", lambda *_: False)
    family = branches_that_clean_up()
    async with family.worker():
        await family.start()
        await family.revive()
        assert not (await family.cancel()).cancelled
        assert (await family.cancel(wait=0.2, give_up="b")).cancelled
    assert sorted(family.done) == ["refund", "restock a", "restock b", "ship a", "ship b"]
