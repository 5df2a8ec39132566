"""The store's own ANALYZE fails no call, and holds none up for long."""

import asyncio
from datetime import timedelta

import psycopg
import pytest

import durable_core
from durable_core.contract import Start
from durable_postgres import PostgresDurable, _connection, _statistics

NOW, LONG = timedelta(0), timedelta(hours=1)
ANALYZED = "SELECT reltuples > 0 FROM pg_class WHERE relname = 'workflow_checkpoint'"
SLEEPING = (
    "SELECT count(*) FROM pg_stat_activity "
    "WHERE wait_event = 'PgSleep' AND datname = current_database()"
)


def burst(operator):
    operator.execute("ALTER TABLE workflow_checkpoint SET (autovacuum_enabled = off)")
    operator.execute(
        "INSERT INTO workflow_checkpoint (workflow, key, value, position, at) "
        "SELECT 'w' || n, 'outcome:', '1', 1, now() FROM generate_series(1, 3000) AS n"
    )


def analyze_by(operator, body):
    operator.execute(
        "CREATE OR REPLACE FUNCTION workflow_analyze_v1() RETURNS void LANGUAGE plpgsql "
        f"AS $$ BEGIN {body}; END $$"
    )


async def until_sleeping(operator, count):
    async with asyncio.timeout(30):
        while operator.execute(SLEEPING).fetchone() != (count,):  # noqa: ASYNC110 - no event
            await asyncio.sleep(0.01)


@pytest.fixture
def endless(durable, operator, monkeypatch):
    """An analysis that takes as long as one of huge tables."""
    analyze_by(operator, "PERFORM pg_sleep(600)")
    monkeypatch.setattr(_statistics, "_PATIENCE", 0.01)
    monkeypatch.setattr(_connection, "READING", 600.0)


@pytest.mark.parametrize("options", ["", "-c default_transaction_read_only=on"])
async def test_a_role_that_owns_nothing_has_the_tables_analyzed(
    durable, operator, make_pool, lists_wait_for_analysis, options
):
    role = f"app_{operator.info.dbname}"
    operator.execute(f"CREATE ROLE {role}")
    operator.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
    operator.execute(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}")
    burst(operator)
    async with (
        make_pool(options=f"-c role={role} {options}") as pool,
        PostgresDurable.on(pool, create=False) as store,
    ):
        assert (await store.counts())["finished"] == 3000
    assert operator.execute(ANALYZED).fetchone() == (True,)


@pytest.mark.slow
async def test_it_gives_way_to_a_lock_and_keeps_what_it_has_done(durable, operator, url):
    burst(operator)
    with psycopg.connect(url) as migration:
        migration.execute("LOCK TABLE workflow_waiter")
        operator.execute("SELECT workflow_analyze_v1()")
        assert (await durable.counts())["finished"] == 3000
    assert operator.execute("SELECT FROM pg_stats WHERE tablename = 'workflow_checkpoint'").rowcount


@pytest.mark.slow
async def test_lists_share_a_long_analysis_and_closing_ends_it(endless, operator, make_pool):
    async with asyncio.timeout(30), make_pool() as pool:
        async with PostgresDurable.on(pool) as store:
            await asyncio.gather(store.counts(), store.workflows(), store.queues())
            await store.counts()
            await until_sleeping(operator, 1)
        await until_sleeping(operator, 0)


async def test_it_leaves_the_own_connection_to_heartbeats(endless, make_pool, monkeypatch):
    async with asyncio.timeout(30), make_pool(1) as pool, PostgresDurable.on(pool) as store:
        await store.start_many([Start("w")])
        (turn,) = await store.begin(NOW, LONG)
        assert await store.renew(turn)
        async with pool.connection():
            monkeypatch.setattr(_statistics, "_ROWS", 1)
            assert (await store.counts())["running"] == 1
            assert await store.renew(turn)
            await store.checkpointer.record(turn.holder, "step", 1)


async def test_after_a_failure_it_rests(durable, operator, lists_wait_for_analysis, monkeypatch):
    monkeypatch.setattr(_statistics, "_REST", 1000.0)
    operator.execute("CREATE SEQUENCE attempts")
    analyze_by(operator, "PERFORM nextval('attempts'); RAISE lock_not_available")
    for _ in range(3):
        assert await durable.workflows() == []
    assert operator.execute("SELECT nextval('attempts')").fetchone() == (2,)


async def test_a_call_that_ends_while_the_store_closes_begins_none(durable, url, monkeypatch):
    monkeypatch.setattr(_statistics, "_REST", 1000.0)
    async with durable_core.open(url) as store:
        statistics = store.checkpointer.connections.statistics
    monkeypatch.setattr(_statistics, "_ROWS", 1)
    statistics.count(1)
    assert statistics._checking is None
