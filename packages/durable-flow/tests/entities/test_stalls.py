"""A worker stalls beyond its lease at each call of its store, and another one takes its work."""

from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial

import pytest
from entity_bench import HOUR, Bench
from stall_stories import (
    QUEUE,
    Backlog,
    Deposit,
    KeyDeleted,
    LineGoneBeforeRequest,
    LineGoneDuringRequest,
    RequestDeleted,
    Retention,
    Shop,
    SkippedTimer,
    stall_everywhere,
)
from stalls import Stall

from durable_conformance.memory import MemoryDurable
from durable_flow.entities._records.roles import report_address
from durable_flow.runtime import Worker, revive


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch):
    """A heartbeat could end the stalled pass before it does any harm."""
    monkeypatch.setattr("durable_flow.runtime.worker._loop.loop._MOVED_CLOCK", 3600)
    monkeypatch.setattr("durable_flow.entities._line.lines._PUT_OFF", timedelta(0))


def stall_beside(store, point):
    return Stall(MemoryDurable(memory=store.memory).in_queue(QUEUE), point)


@asynccontextmanager
async def in_memory(client, point, *, steps=True):
    bench = Bench()

    async def outlast_leases():
        bench.clock.advance(HOUR)

    shop = Shop(bench.store, 1, client, outlast_leases, steps=steps)
    yield shop, stall_beside(bench.store, point)


@pytest.mark.parametrize(
    "story",
    [
        Deposit(steps=False),
        LineGoneBeforeRequest(),
        LineGoneDuringRequest(),
        RequestDeleted(),
        pytest.param(Backlog(steps=False), marks=pytest.mark.slow),
        pytest.param(SkippedTimer(), marks=pytest.mark.slow),
        pytest.param(KeyDeleted(), marks=pytest.mark.slow),
        pytest.param(KeyDeleted(steps=False), marks=pytest.mark.slow),
        pytest.param(Retention(), marks=pytest.mark.slow),
        pytest.param(Retention(steps=False), marks=pytest.mark.slow),
    ],
    ids=str,
)
async def test_a_worker_that_wakes_after_another_has_finished_changes_nothing(story, bench):
    """RUN-ENTITY-STALL"""
    assert await stall_everywhere(story, partial(in_memory, bench, steps=story.steps)) > 5


@pytest.mark.slow
async def test_a_worker_whose_clock_has_stood_still_deletes_no_request(bench, monkeypatch):
    """RUN-ENTITY-STALL: on a paused machine, its claim still looks fresh to it."""
    monkeypatch.setattr("durable_flow.runtime._claim.Claim._is_short", lambda *_: False)
    story = Deposit()
    story.unguarded = {"after excerpt"}  # its step comes next, and runs again as in any workflow
    await stall_everywhere(story, partial(in_memory, bench))


async def test_a_deletion_whose_reply_is_lost_is_not_repeated_on_a_later_request(bench):
    """RUN-ENTITY-STALL: the deletion itself has ended the claim, which still looks fresh."""
    story = LineGoneBeforeRequest()
    async with in_memory(bench, point=None) as (shop, _):
        await story.prepare(shop)
        store = shop.store.in_queue(QUEUE)
        delete = store.delete

        async def delete_without_reply(request):
            store.delete = delete
            await delete(request)
            await shop.send(5)
            await shop.work()
            raise ConnectionError

        store.delete = delete_without_reply
        await Worker(store).settle([shop.purse])
        assert await shop.requests() == ["purse/1/5"]
        await story.check(shop)


async def test_a_request_whose_ending_a_failover_has_lost_still_becomes_a_receipt(bench):
    """RUN-ENTITY-STALL: as after a late start, the line has a report of an unfinished request."""
    async with in_memory(bench, point=None) as (shop, _):
        shop.faults.update((5, 7))  # the second one keeps the line from restarting
        await shop.send(5, 7)
        await shop.work()
        request = f"{shop.line}/5"
        line, key = report_address(await shop.store.checkpointer.load(request))
        await shop.outlast_leases()
        await shop.store.arrive(line, key, {"saved": {"state": {"balance": 5}, "timers": []}})
        await shop.work()
        shop.faults.clear()
        await revive(shop.store, request)
        await shop.work()
        assert await shop.requests("finished") == [request]
        await revive(shop.store, f"{shop.line}/7")
        assert [await shop.repeat(cents) for cents in (5, 7)] == [5, 12]


async def wake_midway(story, client, point, midway):
    """Returns whether the first worker has stalled. It wakes at the other's point `midway`."""
    opened = in_memory(client, point, steps=story.steps)
    async with opened as (shop, stall), AsyncExitStack() as later:
        await story.prepare(shop)
        async with stall.working([shop.purse]):
            await shop.outlast_leases()
            await later.enter_async_context(stall_beside(shop.store, midway).working([shop.purse]))
        await later.aclose()
        await shop.take_over()
        await story.check(shop)
        return bool(stall.places)


@pytest.mark.slow
@pytest.mark.parametrize(("story", "midway"), [(Deposit(), 16), (Deposit(steps=False), 8)], ids=str)
async def test_a_worker_that_wakes_while_another_is_at_work_books_nothing_twice(
    story, midway, bench
):
    point = 0
    while await wake_midway(story, bench, point, midway):
        point += 1
    assert point > 5
