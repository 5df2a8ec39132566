"""A commit that Postgres is still making is not compensated, through whichever driver it came."""

import asyncio
import multiprocessing
from datetime import timedelta

import psycopg
import pytest

import durable_core
from durable_conformance.servers._proxy import Proxy
from durable_core import Finished
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Worker, result, start
from orm_worker import django_step, sqlalchemy_step

pytestmark = pytest.mark.slow

SECOND = timedelta(seconds=1)
# A commit waits in the trigger for as long as the test has the lock.
SLOW_COMMITS = """
CREATE TABLE row (id serial PRIMARY KEY);
CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_advisory_xact_lock(42); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER stall AFTER INSERT ON row INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION stall();
SELECT pg_advisory_lock(42)
"""
STALLED = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 42 AND NOT granted"


async def insert(cursor):
    await cursor.execute("INSERT INTO row DEFAULT VALUES")
    return 1


async def count_rows(url: str) -> int:
    """Stands for a refund, which has to find the final state."""
    async with await psycopg.AsyncConnection.connect(url) as connection:
        counted = await connection.execute("SELECT count(*) FROM row")
        return (await counted.fetchone())[0]


def order_through(driver, proxied, direct, timeout):
    """Returns a workflow that ends as "booked", or with the rows that its compensation saw."""
    if driver == "def workflow":

        @workflow(name="order")
        def blocking(run: BlockingRun) -> object:
            try:
                run.transact("book", insert, int)
            except Exception:
                return run.step("refund", count_rows, direct)
            return "booked"

        return blocking

    step = None
    if driver == "django":
        step = django_step(proxied, lambda: None)
    elif driver != "transact":
        step = sqlalchemy_step(proxied.replace("://", f"+{driver}://"), lambda: None)

    async def order(run):
        try:
            if step is not None:
                await run.step("book", step, timeout=timeout)
            else:
                async with asyncio.timeout(timeout and timeout.total_seconds()):
                    await run.transact("book", insert, int)
        except Exception:
            return await run.step("refund", count_rows, direct)
        return "booked"

    return order


async def check(url, driver, fault):
    timeout = 2 * SECOND if fault == "timeout" else None
    with Proxy(url) as proxy, psycopg.connect(url, autocommit=True) as operator:
        operator.execute(SLOW_COMMITS)
        order = order_through(driver, proxy.url, url, timeout)
        async with durable_core.open(proxy.url) as store, Worker(store).running([order]):
            await start(store, "order/1")
            ended = None
            while ended is None and operator.execute(STALLED).fetchone() == (0,):
                ended = await result(store, "order/1", wait=SECOND / 50)
            if fault == "cut":
                proxy.cut()
            await asyncio.sleep(3 if timeout else 0.5)  # in which a wrong engine would compensate
            operator.execute("SELECT pg_advisory_unlock(42)")
            ended = await result(store, "order/1", wait=60 * SECOND)
        operator.execute("BEGIN; LOCK TABLE row; COMMIT")  # waits for a late commit
        (rows,) = operator.execute("SELECT count(*) FROM row").fetchone()
    assert (ended, rows) in [(Finished("booked"), 1), (Finished(0), 0)]
    assert rows or timeout


def check_in_process(*arguments):
    asyncio.run(check(*arguments))


@pytest.mark.parametrize(
    ("driver", "fault"),
    [
        ("transact", "cut"),
        ("transact", "timeout"),
        ("def workflow", "cut"),
        ("psycopg", "cut"),
        ("asyncpg", "timeout"),
        ("psycopg2", "cut"),
        ("psycopg_async", "cut"),
    ],
)
async def test_a_slow_commit_is_not_compensated(postgres_database, driver, fault):
    """RUN-TRANSACT-DECIDED, RUN-STEP-TRANSACTIONAL"""
    await check(postgres_database, driver, fault)


def test_nor_is_one_of_django(postgres_database):
    spawning = multiprocessing.get_context("spawn")  # a process configures Django only once
    process = spawning.Process(target=check_in_process, args=(postgres_database, "django", "cut"))
    process.start()
    process.join()
    assert process.exitcode == 0
