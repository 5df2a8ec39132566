"""`begin` takes the new workflows at the front of a queue together, and keeps the queue's order."""

import asyncio
from datetime import timedelta

import pytest

from durable_core.contract import Start

NOW = timedelta(0)
LONG = timedelta(hours=1)


async def start_in_order(store, *workflows):
    for workflow in workflows:
        await store.start_many([Start(workflow, workflow)])


async def take(store, limit):
    turns = await store.begin(NOW, LONG, limit=limit, worker="taker")
    return {turn.holder.workflow: turn for turn in turns}


async def test_new_workflows_get_what_one_gets_alone(durable, operator):
    await start_in_order(durable, "alone", "a", "b", "c")
    alone, together = await take(durable, 1), await take(durable, 3)
    assert list(together) == ["a", "b", "c"]
    assert len({turn.holder.token for turn in together.values()}) == 1  # so they shared a statement
    for workflow, turn in (alone | together).items():
        assert turn.records == await durable.checkpointer.load(workflow)
        assert await durable.renew(turn) is not None
    rows = operator.execute("""
        SELECT DISTINCT c.held, c.until - c.moved, c.alive, c.wanted, c.worker, q.receipt = c.token,
            q.look = q.due, q.lease, q.newer, q.attempt, q.lapses
        FROM workflow_claim c JOIN workflow_queue q USING (workflow)
    """)
    assert len(rows.fetchall()) == 1


async def has_run(store):
    (turn,) = (await take(store, 1)).values()
    await start_in_order(store, "first")
    await store.pause(turn, None)
    await store.deliver("other", "wake up")


async def has_messages(store):
    for number in range(5):
        await store.deliver("other", number)
    await store.scheduler.cancel("other")
    await start_in_order(store, "first")
    await store.scheduler.make_due("other")


@pytest.mark.parametrize("prepare", [has_run, has_messages])
async def test_no_new_workflow_overtakes_another_kind(durable, prepare):
    await start_in_order(durable, "other")
    await prepare(durable)
    await start_in_order(durable, "third", "fourth")
    taken = await take(durable, 3)
    assert list(taken) == ["first", "other", "third"]
    assert taken["other"].records == await durable.checkpointer.load("other")


async def test_a_workflow_that_is_finished_or_locked_is_not_taken(durable, operator):
    await start_in_order(durable, "first", "finished", "locked", "last")
    await durable.checkpointer.supply("finished", "outcome:", None)
    with operator.transaction():
        operator.execute("SELECT durable_signal('locked', 'paid', 'true')")
        assert list(await take(durable, 4)) == ["first", "last"]
    assert list(await take(durable, 4)) == ["locked"]


async def test_a_large_input_is_not_cut_short(durable):
    inputs = {"small": 1, "large": "x" * 3_000_000, "last": 2}
    for workflow, value in inputs.items():
        await durable.start_many([Start(workflow, value)])
    for workflow, turn in (await take(durable, 50)).items():
        assert turn.records is None or turn.records["input"] == inputs[workflow]
        del inputs[workflow]
    assert not inputs


@pytest.mark.slow
async def test_two_takers_share_no_workflow(durable, other):
    await durable.start_many([Start(f"job/{number}", number) for number in range(300)])

    async def take_all(store):
        taken = []
        while turns := await take(store, 7):
            taken += turns
        return taken

    ours, theirs = await asyncio.gather(take_all(durable), take_all(other))
    assert len(ours + theirs) == len({*ours, *theirs}) == 300
