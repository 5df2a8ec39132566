"""`on_failure` runs before the jobs that were enqueued after its own, on each store."""

import asyncio
from datetime import timedelta

import pytest
import sqlalchemy

import durable_core
import durable_flow.runtime
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, cancel, revive

HOUR = timedelta(hours=1)
LATER = Retry(attempts=2, first=HOUR, most=HOUR)
ON_SERVERS = [pytest.param(name, marks=pytest.mark.slow) for name in ("psycopg", "redis")]


@pytest.fixture(params=["memory", "pysqlite", *ON_SERVERS])
def url(request):
    if request.param == "memory":
        return None
    if request.param == "redis":
        return request.getfixturevalue("own_redis").url
    return request.getfixturevalue("url_for")(request.param)


class Shop:
    """One slot, a job `convert/1` that ends badly, and uploads that are enqueued after it."""

    def __init__(self, store):
        self.store = store
        self.events = []
        self.while_running = None
        self._client = BlockingClient("sqlite:///unused.db")
        self._uploads = 0

    async def enqueue(self, retry=None, **options):
        async def convert():
            if self.while_running is not None:
                await self.while_running()
            raise OSError

        async def handler():
            self.events.append("handler")

        async def upload():
            self.events.append("upload")

        own = {} if retry is None else {"retry": retry}
        self.jobs = [
            self._client.job(convert, name="convert", on_failure=handler, **own),
            self._client.job(upload, name="upload"),
        ]
        await durable_flow.runtime.start(self.store, "convert/1", {}, **options)

    async def add_backlog(self, **options):
        await asyncio.sleep(0.06)  # later than the job by more than any store's tolerance
        for _ in range(3):
            self._uploads += 1
            await durable_flow.runtime.start(self.store, f"upload/{self._uploads}", {}, **options)

    async def settle(self):
        self.events.clear()
        await Worker(self.store, limit=1).settle(self.jobs)
        return self.events


async def after_failure(shop):
    await shop.enqueue()
    await shop.add_backlog()


async def among_urgent_jobs(shop):
    shop.while_running = lambda: shop.add_backlog(ahead=24 * HOUR)
    await shop.enqueue(ahead=24 * HOUR)


async def after_revival(shop):
    await shop.enqueue()
    await shop.settle()
    await revive(shop.store, "convert/1")
    await shop.add_backlog()


async def cancelled_in_the_queue(shop):
    await shop.enqueue()
    await shop.add_backlog()
    await cancel(shop.store, "convert/1")


async def cancelled_in_its_delay(shop):
    await shop.enqueue(delay=HOUR, ahead=HOUR)
    await shop.add_backlog(ahead=HOUR)
    await cancel(shop.store, "convert/1")


async def cancelled_in_its_backoff(shop):
    await shop.enqueue(LATER)
    await shop.settle()
    await shop.add_backlog()
    await cancel(shop.store, "convert/1")


async def cancelled_as_it_fails(shop, retry=None):
    async def interfere():
        await shop.add_backlog()
        await cancel(shop.store, "convert/1")

    shop.while_running = interfere
    await shop.enqueue(retry)


async def cancelled_as_an_attempt_fails(shop):
    await cancelled_as_it_fails(shop, LATER)


async def after_its_deadline_in_a_backoff(shop):
    deadline = await shop.store.scheduler.now() + timedelta(seconds=0.3)
    await shop.enqueue(LATER, deadline=deadline)
    if await shop.settle():  # the machine is busy, and the deadline came before the backoff
        await shop.store.delete("convert/1")
        await shop.enqueue(deadline=deadline)
    await shop.add_backlog()
    while await shop.store.scheduler.now() <= deadline:  # noqa: ASYNC110
        await asyncio.sleep(0.02)


async def assert_handler_is_first(store, arrange):
    shop = Shop(store)
    await arrange(shop)
    assert await shop.settle() == ["handler", "upload", "upload", "upload"]


@pytest.mark.parametrize(
    "arrange",
    [
        after_failure,
        among_urgent_jobs,
        after_revival,
        cancelled_in_the_queue,
        cancelled_in_its_delay,
        cancelled_in_its_backoff,
        cancelled_as_it_fails,
        cancelled_as_an_attempt_fails,
        after_its_deadline_in_a_backoff,
    ],
)
async def test_the_handler_does_not_wait_behind_the_backlog(url, arrange):
    """RUN-WORK-HANDLER-FIRST"""
    if url is None:
        await assert_handler_is_first(MemoryDurable(), arrange)
    else:
        async with durable_core.open(url) as store:
            await assert_handler_is_first(store, arrange)


async def test_also_if_the_backlog_is_older_than_a_lease():
    """RUN-WORK-HANDLER-FIRST"""
    clock = ManualClock()

    async def after_a_distant_deadline(shop):
        await shop.enqueue(LATER, deadline=clock.now() + HOUR / 4)
        await shop.settle()
        await shop.add_backlog()
        clock.advance(HOUR / 4)

    await assert_handler_is_first(MemoryDurable(clock=clock), after_a_distant_deadline)


@pytest.fixture(params=["pysqlite", pytest.param("psycopg", marks=pytest.mark.slow)])
def sql_url(request, url_for):
    return url_for(request.param)


async def test_also_if_the_job_is_cancelled_in_a_transaction(sql_url):
    async def cancelled_in_a_transaction(shop):
        await shop.enqueue(LATER)
        await shop.settle()
        await shop.add_backlog()
        engine = sqlalchemy.create_engine(sql_url, poolclass=sqlalchemy.NullPool)
        with engine.begin() as connection:
            await cancel(durable_flow.runtime.joined(shop.store, connection), "convert/1")

    async with durable_core.open(sql_url) as store:
        await assert_handler_is_first(store, cancelled_in_a_transaction)


async def test_also_with_a_waiting_key_whose_next_run_gets_no_priority(tmp_path):
    url = f"sqlite:///{tmp_path / 'shop.db'}"

    async def note_next_run():
        shop.events.append("next run")

    with BlockingClient(url) as client:
        caller = client.job(lambda: None, name="convert").options(waiting_key="inbox")
        async with durable_core.open(url) as store:
            shop = Shop(store)
            await shop.enqueue(LATER)
            await store.delete("convert/1")
            handle = await caller.adelay()
            await shop.settle()
            await shop.add_backlog()
            await cancel(store, handle.id)
            await caller.adelay()
            shop.while_running = note_next_run
            assert await shop.settle() == ["handler", "upload", "upload", "upload", "next run"]


async def test_a_handler_that_waits_does_not_make_its_queue_look_old(sql_url):
    async with durable_core.open(sql_url) as store:
        shop = Shop(store)
        worker = Worker(store, limit=1)

        async def stop():
            await shop.add_backlog()
            worker.drain()

        shop.while_running = stop
        await shop.enqueue()
        await worker.run(shop.jobs)
        (queue,) = await store.queues()
        assert await store.scheduler.now() - queue.oldest < HOUR
