"""The batches of an entity with `steps=False`, if a worker is killed or writes are lost."""

import asyncio
import sys
from contextlib import asynccontextmanager, suppress
from datetime import timedelta

import pytest
from polling import until

from conformance.scenarios import batch_worker
from conformance.scenarios.batch_worker import POISON, audit, ledger
from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_store
from durable_core import Failed, Finished
from durable_flow.entities._line import lines as _line
from durable_flow.runtime import Worker, result

pytestmark = pytest.mark.slow

LEASE, LONG = timedelta(seconds=2), timedelta(minutes=1)


@asynccontextmanager
async def killed_afterwards(place):
    command = sys.executable, "-m", batch_worker.__name__, place.words
    process = await asyncio.create_subprocess_exec(*command)
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def check_agreement(store, key, numbers):
    """The state, the replies and the calls of `then` come from the same calls of the function."""
    await ledger.ask(store, key, numbers[-1], once=numbers[-1], timeout=LONG)
    coupons = await ledger.state(store, key)
    assert [int(coupon.split()[0]) for coupon in coupons] == list(numbers)
    assert [await store.result(ledger.id(key, one)) for one in numbers] == [*map(Finished, coupons)]
    await audit.ask(store, key, "last", once="last", timeout=LONG)
    assert await audit.state(store, key) == [*coupons[9::10], "last"]


@on_store("postgres")
async def test_workers_are_killed_amid_batches(shared_place):
    place, numbers = shared_place.leased(LEASE), range(1, 241)

    async def has_coupons(least):
        return len(await ledger.state(store, "a")) >= least

    async with place.open() as store:
        for number in numbers:
            await asyncio.gather(*(ledger.send(store, key, number, once=number) for key in "ab"))
        for least in 15, 150:
            async with killed_afterwards(place):
                await until(lambda least=least: has_coupons(least))
        async with killed_afterwards(place):
            for key in "ab":
                await check_agreement(store, key, numbers)


@on_store("sqlite")
async def test_a_request_that_kills_its_process_fails_and_not_its_line(shared_place):
    """RUN-ENTITY-BATCH-FAILURE"""
    place = shared_place.leased(LEASE)
    async with place.open() as store:
        for number in (*range(1, 40), POISON, 41):
            await ledger.send(store, 1, number, once=number)
        failing = asyncio.create_task(result(store, ledger.id(1, POISON), wait=3 * LONG))
        while not failing.done():
            async with killed_afterwards(place) as process:
                ends = [failing, asyncio.create_task(process.wait())]
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        assert isinstance(failure := failing.result(), Failed)
        assert "kills its process" in failure.reason
        assert len(await ledger.state(store, 1)) == 39
        assert await store.result(ledger.id(1)) is None


@pytest.mark.parametrize("kind", ["postgres", "redis"])
async def test_a_batch_that_a_failover_has_lost_makes_no_call(kind, started, tmp_path, monkeypatch):
    """RUN-CROSSING: the server loses the commit, and keeps the claim."""
    place = Place.fresh(*started.given(kind), tmp_path).leased(LEASE)
    numbers, losses, make_call = range(1, 13), [], _line.make_call

    async def fail_over():
        await place.harness.lose_records(place.at, ledger.id(1), 2)  # the turn and its report
        for number in numbers[:10]:
            await store.delete(ledger.id(1, number))

    async def call_after_loss(*arguments):
        if not losses:
            losses.append(await asyncio.create_task(fail_over()))  # and not on behalf of the line
        await make_call(*arguments)

    monkeypatch.setattr(_line, "make_call", call_after_loss)
    monkeypatch.setattr("durable_flow.entities._line.batches._LONGEST", 60)
    monkeypatch.setattr("durable_flow.entities._line.batches.SLICE", LONG)
    async with place.open() as store:
        for number in numbers[:10]:
            await ledger.send(store, 1, number, once=number)
        async with Worker(store).running([ledger, audit]):
            await until(lambda: audit.state(store, 1))
            for number in numbers[10:]:
                await ledger.send(store, 1, number, once=number)
            await check_agreement(store, 1, numbers)
    assert losses
