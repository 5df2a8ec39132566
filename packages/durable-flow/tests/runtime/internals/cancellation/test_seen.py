"""A cancellation that the workflow has not seen, in records and warnings of the engine."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders, cancel_and_work, cancelled

from durable_core import Failed, Finished, keys
from durable_flow.runtime import Run, cancel, start

CANCELLED = Failed("enough", cancelled=True)
FIRST = {"return_when": asyncio.FIRST_COMPLETED}


@pytest.fixture
def shop(policy):
    return Orders(policy)


def racers(run):
    calls = run.sleep("overdue", 100 * HOUR), run.awaiting("paid", bool)
    return [asyncio.create_task(call) for call in calls]


async def cancelling_both(run):
    tasks = racers(run)
    await asyncio.wait(tasks, **FIRST)
    for task in tasks:
        task.cancel()


async def test_a_choice_that_an_older_worker_has_recorded_replays_as_it_did(shop):
    """RUN-CANCEL-SEEN: the workflow has taken its timeout branch, and stays in it."""

    async def order(run: Run):
        await cancelling_both(run)
        await shop.step(run, "collect")
        await shop.step(run, "mail")

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    point = {"call": "overdue", "at": shop.clock.now().isoformat()}
    for key, value in {keys.CANCEL: "enough", keys.CANCELLED: point, "collect": "collect"}.items():
        await shop.store.checkpointer.supply(ORDER, key, value)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["mail"]


async def test_no_warning_names_a_wait_of_the_engine(shop, caplog, monkeypatch):
    """RUN-RESUME-SWALLOWED"""
    monkeypatch.setattr("durable_flow.runtime._engine.pass_warnings.is_first", lambda *_: True)

    async def body(run):
        await asyncio.wait(racers(run))

    assert await cancelled(shop, body) == CANCELLED
    assert repr(keys.CANCEL) not in caplog.text


async def test_a_workflow_that_an_earlier_release_has_let_go_on_keeps_going(shop):
    """RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        await asyncio.gather(*racers(run), return_exceptions=True)
        return await shop.step(run, "tickets")

    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, keys.WENT_ON + "tickets", "order (shop.py:3)")
    assert await cancel_and_work(shop, order) == Finished("tickets")
