"""A repeated start does not use up the attempts of a failing workflow."""

import sys
from functools import partial, wraps
from unittest import mock

import pytest
from outages import POLICY, SECOND, Outage, W

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_flow.runtime import start, start_many

REPEATS = {
    "plain": lambda store: start(store, W),
    "another input": lambda store: start(store, W, 2),
    "ahead": lambda store: start(store, W, ahead=60 * SECOND),
    "many": lambda store: start_many(store, {W: None}),
}


@pytest.mark.parametrize("kind", REPEATS)
async def test_a_repeat_leaves_the_backoff_alone(kind):
    """RUN-START-REPEAT"""
    outage = await Outage().begin()
    await outage.repeat(partial(REPEATS[kind], outage.store), 7)
    assert len(outage.calls) == 1


@pytest.mark.parametrize("kind", REPEATS)
async def test_on_a_split_store_the_retries_last_as_long_as_under_messages(kind):
    """RUN-START-REPEAT"""
    outage = await Outage(is_split=True).begin()
    await outage.repeat(partial(REPEATS[kind], outage.store), 60)
    assert isinstance(await outage.result(W), Failed)
    assert 24 <= outage.calls[-1] - outage.calls[0] <= 49


async def test_a_repeat_does_not_let_endless_retries_fill_the_history(monkeypatch):
    monkeypatch.setattr("durable_flow.runtime.worker._failures.backoff._MOST_FOR_REPEATS", 3)
    outage = await Outage(Retry(most=SECOND, attempts=sys.maxsize), is_split=True).begin()
    await outage.repeat(lambda: start(outage.store, W), 10)
    assert len(await outage.notes()) == 4


@pytest.mark.parametrize("failures", [0, 3])
@pytest.mark.parametrize("kind", REPEATS)
async def test_twin_a_repeat_mends_a_lost_wakeup_on_a_split_store(kind, failures):
    outage = Outage(is_split=True)
    await start(outage.store, W)
    for _ in range(failures):
        await outage.work(after=POLICY.most)
    await outage.store.scheduler.cancel(W)
    assert await outage.end() is None
    await REPEATS[kind](outage.store)
    assert await outage.end() == Finished(None)


@pytest.mark.parametrize("is_split", [False, True])
async def test_twin_a_repeat_adds_no_record_to_a_healthy_workflow(is_split):
    outage = Outage(is_split=is_split)
    outage.bodies["w"] = lambda run: run.awaiting("never", bool)
    await outage.begin()
    before = dict(await outage.store.checkpointer.load(W))
    await start(outage.store, W)
    assert dict(await outage.store.checkpointer.load(W)) == before


async def test_twin_a_repeat_adds_no_record_after_the_outcome():
    outage = await Outage(is_split=True).begin()
    await outage.work(after=POLICY.most)
    await outage.end()
    await start(outage.store, W)
    assert list(await outage.store.checkpointer.load(W))[-1] == "outcome:"


async def test_twin_a_repeat_moves_a_retry_ahead_that_is_due():
    outage = await Outage().begin()
    await start(outage.store, "w/earlier")
    outage.clock.advance(POLICY.most)
    await REPEATS["ahead"](outage.store)
    assert (await outage.store.scheduler.next_delivery(0 * SECOND)).workflow == W


async def test_twin_a_subclass_gets_the_starts_in_its_arrive():
    class Closed(MemoryDurable):
        async def arrive(self, *arguments, **options):
            raise PermissionError

    with pytest.raises(PermissionError):
        await start(Closed(), W)


async def test_twin_a_patched_arrive_gets_the_starts():
    store = MemoryDurable()
    with mock.patch.object(store, "arrive", side_effect=OSError), pytest.raises(OSError):
        await start(store, W)


async def test_twin_a_decorator_on_arrive_gets_the_starts(monkeypatch):
    @wraps(MemoryDurable.arrive)
    async def refuse(*arguments, **options):
        raise PermissionError

    monkeypatch.setattr(MemoryDurable, "arrive", refuse)
    with pytest.raises(PermissionError):
        await start(MemoryDurable(), W)
