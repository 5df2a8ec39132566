"""What a pass writes to another workflow names that pass, so that a store can guard it."""

import pytest
from entity_bench import Bench
from failover_stories import STORIES, play
from watched_writes import unguarded, watched_writes

from durable_flow import Run, current_store, workflow


@pytest.mark.parametrize("make_story", STORIES)
async def test_each_write_to_another_workflow_is_a_crossing_or_has_an_excuse(make_story):
    """RUN-CROSSING"""
    with watched_writes() as writes:
        await play(make_story())
    assert not unguarded(writes), "\n".join(unguarded(writes))
    assert any(write.is_crossing for write in writes)


async def test_twin_what_an_ordinary_step_writes_is_no_crossing():
    """It may be the only report of a payment. This also shows that the watch finds a write."""

    async def start_mail() -> None:
        await mail.start(current_store(), 1)

    @workflow
    async def mail(run: Run) -> None:
        pass

    @workflow
    async def order(run: Run) -> None:
        await run.step("mail", start_mail)

    bench = Bench(order, mail)
    with watched_writes() as writes:
        await order.start(bench.store, 1)
        await bench.work()
    (found,) = unguarded(writes)
    assert "of mail/1 by order/1" in found
