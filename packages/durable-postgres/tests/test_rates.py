"""The places of a rate limit are counted as they come and go, and not for each step."""

from datetime import timedelta

import pytest

from durable_core.contract import Slot
from durable_postgres import PostgresDurable, _migrations
from durable_postgres._schema import printed

MINUTE = timedelta(minutes=1)
PLACES = """
INSERT INTO workflow_place
SELECT 'mail', 'earlier', 1, n, now() + '1 hour' FROM generate_series(1, %s) AS n
"""
READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'workflow_place%'
"""
SLOTS = """'[{"name": "mail", "step": "s", "most": 60000, "keep": "1 minute"}]'"""


@pytest.fixture
async def holder(durable):
    return await durable.checkpointer.claim("w", MINUTE, MINUTE)


async def has_room(store, holder, step, most):
    return await store.acquire(holder, [Slot("mail", step, most, MINUTE)], MINUTE) is None


@pytest.mark.parametrize(
    "call",
    [
        f"workflow_acquire_v2('w', %s, 'default', {SLOTS}, '10 s', NULL)",
        f"workflow_vacate_v1('w', %s, {SLOTS}, '10 s')",
        "workflow_enter_v1('mail', 'w', %s, 's', 60000, '1 minute')",
    ],
    ids=["acquire", "vacate", "enter"],
)
async def test_a_step_does_not_read_the_last_minute(holder, operator, call):
    """Also with the plans of an empty table."""
    operator.execute("ANALYZE workflow_place")
    operator.execute(f"SELECT {call}", (holder.token,))
    operator.execute("DELETE FROM workflow_place")
    operator.execute(PLACES, (2_000,))
    with operator.transaction():
        (before,) = operator.execute(READ).fetchone()
        operator.execute(f"SELECT {call}", (holder.token,))
        (after,) = operator.execute(READ).fetchone()
    assert after - before < 20


@pytest.mark.parametrize(
    "removal",
    [
        "UPDATE workflow_place SET until = now()",
        "DELETE FROM workflow_place",
        "TRUNCATE workflow_place",
    ],
)
async def test_the_count_follows_the_places(durable, holder, operator, removal):
    """[PLC-MOST] [PLC-END]"""
    operator.execute(PLACES, (2,))
    assert not await has_room(durable, holder, "a", 2)
    operator.execute(removal)
    assert [await has_room(durable, holder, step, 2) for step in "abc"] == [True, True, False]


async def test_a_purge_leaves_no_count_of_an_unused_name(durable, operator):
    operator.execute(PLACES, (2,))
    operator.execute("UPDATE workflow_place SET until = now()")
    await durable.sweep(await durable.scheduler.now())
    assert operator.execute("SELECT * FROM workflow_place_count").fetchall() == []


@pytest.mark.slow
async def test_an_upgrade_beside_a_dump_counts_the_places(pool, operator, monkeypatch):
    """`pg_dump` locks every table, and the views whose definitions it has read."""
    released = _migrations.migrations()[:7]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(printed("public").encode())
        relations = ", ".join(_migrations.made("table", "view"))
    operator.execute(PLACES, (2,))
    with operator.transaction():
        operator.execute(f"LOCK TABLE {relations} IN ACCESS SHARE MODE")
        async with PostgresDurable.on(pool) as store:
            holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
            assert [await has_room(store, holder, step, 3) for step in "ab"] == [True, False]
