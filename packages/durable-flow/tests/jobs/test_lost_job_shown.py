"""What `calls` and the log say of a job whose worker was lost."""

import asyncio
from datetime import timedelta

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker

SECOND = timedelta(seconds=1)


async def last_seen_since_start(lease_of_lost_worker):
    @BlockingClient("memory://").job(name="ship")
    async def ship() -> None: ...

    clock = ManualClock()
    store = MemoryDurable(clock=clock, lease=60 * SECOND)
    started = await store.scheduler.now()
    await ship.workflow.start(store, 1, {})
    clock.advance(5 * SECOND)
    lost = MemoryDurable(memory=store.memory, lease=lease_of_lost_worker)
    assert await lost.begin(timedelta(0), 600 * SECOND)
    clock.advance(lease_of_lost_worker + SECOND)
    await Worker(store).settle([ship.workflow])
    (call,) = await ship.workflow.calls(store, 1)
    return call.failed_attempts[0].last_seen - started


async def test_after_an_early_takeover_the_worker_was_not_last_seen_before_the_start():
    """RUN-CALLS-LAST-SEEN"""
    assert await last_seen_since_start(SECOND) == timedelta(0)


async def test_twin_after_a_whole_lease_it_was_last_seen_at_its_heartbeat():
    assert await last_seen_since_start(60 * SECOND) == 5 * SECOND


async def test_a_repeated_key_names_the_lost_attempt_before_the_retry(tmp_path, caplog):
    url, paying = f"sqlite:///{tmp_path}/jobs.db", asyncio.Event()
    client = BlockingClient(url)

    @client.job(name="pay", retry=Retry(attempts=1, count_lost=True))
    async def pay() -> None:
        paying.set()
        await asyncio.Event().wait()

    def enqueue_again():
        with client:
            pay.options(key="1").delay()

    async with durable_core.open(url) as store:
        await pay.workflow.start(store, 1, {})
        async with Worker(store, grace=timedelta(0)).running([pay.workflow]):
            await asyncio.wait_for(paying.wait(), 30)
        async with Worker(store).running([pay.workflow]):
            assert await pay.workflow.result(store, 1, wait=30 * SECOND)
    await asyncio.to_thread(enqueue_again)
    (line,) = [line for line in caplog.messages if "client.revive" in line]
    assert line.startswith("A lost attempt may have done its work")
