"""A client stalls between two commits of `start_next` or `delay`."""

import asyncio
from datetime import timedelta

import pytest
from limitation_bench import shop as shop

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow import workflow
from durable_flow.runtime import Again, delete, revive, workflows
from durable_flow.workflows import Started, _numbered


@workflow
async def deploy(run, version: str):
    if version == "looping":
        await run.awaiting("next", bool)
        return Again(version)
    return version


@pytest.fixture
def stall(monkeypatch):
    """Lets something happen just before, or just after, the next start reaches the store."""
    monkeypatch.setattr(_numbered, "_LEASE", timedelta(0))
    arrive = MemoryDurable.arrive

    def stall(meanwhile, *, is_after=False):
        async def stalling(*args, **options):
            monkeypatch.setattr(MemoryDurable, "arrive", arrive)
            if not is_after:
                await meanwhile()
            recorded = await arrive(*args, **options)
            if is_after:
                await meanwhile()
            return recorded

        monkeypatch.setattr(MemoryDurable, "arrive", stalling)

    return stall


async def ids_in(store):
    return [listed.workflow for listed in await workflows(store)]


@pytest.mark.parametrize("version", ["v1", "looping"])
@pytest.mark.parametrize("replace", [False, True])
async def test_an_overtaken_caller_starts_nothing_if_the_run_is_kept(
    shop, stall, version, replace, caplog
):
    """RUN-START-NEXT-NEW"""

    async def overtake():
        assert (await deploy.start_next(shop.store, 7, version, replace=replace)).is_new
        if version == "looping":
            await deploy.signal(shop.store, "7#1", "next", True)
        await shop.settle(deploy)

    stall(overtake)
    started = await deploy.start_next(shop.store, 7, version, replace=replace)
    assert started == Started("7#1", is_new=False)
    assert (await ids_in(shop.store), caplog.messages) == (["deploy/7#1"], [])


async def test_a_number_that_runs_again_after_its_deletion_is_logged(shop, stall, caplog):
    """RUN-START-NEXT-NEW"""

    async def overtake():
        await deploy.start_next(shop.store, 7, "v1")
        await delete(shop.store, "deploy/7#1")

    stall(overtake)
    assert await deploy.start_next(shop.store, 7, "v1") == Started("7#1", is_new=True)
    [warning] = caplog.messages
    assert warning.startswith("deploy/7#1: was deleted while start_next() stalled")


@pytest.mark.parametrize("is_after", [False, True])
async def test_twin_the_only_caller_stalls(shop, stall, is_after, caplog):
    stall(lambda: shop.settle(deploy), is_after=is_after)
    assert await deploy.start_next(shop.store, 7, "v1") == Started("7#1", is_new=True)
    await shop.settle(deploy)
    assert (await deploy.result(shop.store, "7#1"), caplog.messages) == (Finished("v1"), [])
    assert await deploy.calls(shop.store, "7#1") == []


async def test_twin_a_run_begins_again_before_its_only_caller_returns(shop, stall, caplog):
    async def loop():
        await deploy.signal(shop.store, "7#1", "next", True)
        await shop.settle(deploy)

    stall(loop, is_after=True)
    assert (await deploy.start_next(shop.store, 7, "looping")).is_new
    assert not caplog.messages


async def test_twin_a_run_that_is_deleted_before_its_caller_returns_stays_gone(shop, stall, caplog):
    stall(lambda: delete(shop.store, "deploy/7#1"), is_after=True)
    assert (await deploy.start_next(shop.store, 7, "v1")).is_new
    assert (await shop.store.checkpointer.load("deploy/7#1"), caplog.messages) == ({}, [])


@pytest.fixture
def paid():
    return []


@pytest.fixture
def payout(bench, paid):
    @bench.declare(retry=Retry(attempts=1, count_lost=True))
    def payout(number: int) -> None:
        paid.append(number)
        raise OSError("no reply")

    return payout


def repeated_in(caplog):
    return [line.partition(": ")[0] for line in caplog.messages if "waiting_key=" in line]


def test_each_counted_run_that_a_stalled_delay_repeats_is_logged(
    bench, payout, paid, monkeypatch, caplog
):
    """RUN-JOB-WAITING-KEY-REPEATED"""

    def pay(customer, number):
        handle = payout.options(waiting_key=customer).delay(number)
        bench.settle(payout)
        return handle.id

    async def stalling(store, workflow):
        monkeypatch.undo()
        await asyncio.to_thread(pay, workflow.rpartition(":")[2], 3)
        return await store.revive(workflow)

    ids = []
    for customer in "ada", "bob":
        pay(customer, 1)
        monkeypatch.setattr(MemoryDurable, "revive", stalling)
        ids.append(pay(customer, 2))
    assert (paid, repeated_in(caplog)) == ([1, 2, 2] * 2, ids)


def test_twin_later_calls_and_an_operator_run_a_counted_job(bench, payout, paid, caplog):
    for number in 1, 2:
        handle = payout.options(waiting_key="ada").delay(number)
        bench.settle(payout)
    for _ in range(2):
        asyncio.run(revive(bench.store(), handle.id))
        bench.settle(payout)
    assert (paid, repeated_in(caplog)) == ([1, 2, 2, 2], [])


def test_twin_no_delay_repeats_a_failed_job_with_a_key(bench, payout, paid):
    for _ in range(2):
        payout.options(key="ada").delay(1)
        bench.settle(payout)
    assert paid == [1]
