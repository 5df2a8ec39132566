"""What a worker reads when it starts."""

import socket
from datetime import timedelta

import pytest
from polling import until

import durable_postgres
from durable_flow.runtime import Worker, start, start_many

NOW = timedelta(0)
LONG = timedelta(hours=1)
FINISHED = 600
DEAD_WORKER = f"{socket.gethostname()}:{2**30}"


async def mail(run):
    pass


async def rows_read(operator):
    """Sessions report their counts when they end."""
    others = (
        "SELECT pid FROM pg_stat_activity "
        "WHERE datname = current_database() AND pid <> pg_backend_pid()"
    )
    await until(lambda: not operator.execute(others).fetchall())
    query = "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) FROM pg_stat_user_tables"
    return operator.execute(query).fetchone()[0]


@pytest.mark.slow
async def test_a_worker_finds_orphans_and_reads_no_finished_workflow(
    url, operator, caplog, monkeypatch
):
    """[RUN-WORK-HELD] [CAT-TAKEN]"""
    monkeypatch.setattr("durable_flow.runtime.worker._loop.startup._TIMEOUT", 60.0)
    async with durable_postgres.open(url, lease=LONG) as store:
        await start_many(store, dict.fromkeys(f"mail/{number}" for number in range(FINISHED)))
        await Worker(store, budget=2 * LONG).settle(mail)
        await start(store, "mail/orphan")
        await store.begin(NOW, LONG, worker=DEAD_WORKER)
    operator.execute("VACUUM ANALYZE")
    before = await rows_read(operator)
    async with durable_postgres.open(url) as store, Worker(store).running(mail):
        await until(lambda: "mail/orphan is still held" in caplog.text)
    assert await rows_read(operator) - before < FINISHED / 4


async def test_expired_leases_do_not_shorten_a_page(durable, operator):
    """[CAT-TAKEN]"""
    await start_many(durable, dict.fromkeys("abcdef"))
    await durable.begin(NOW, LONG, limit=6)
    for table in "workflow_claim", "workflow_queue":
        operator.execute(f"UPDATE {table} SET seen = seen - interval '1 day' WHERE workflow < 'd'")
    assert [one.workflow for one in await durable.taken_workflows(limit=2)] == ["d", "e"]
