"""What migration 15 adds to the kit's cases: roles, groups of writes, streams and costs."""

import asyncio
from datetime import timedelta
from uuid import uuid4

import psycopg
import pytest

from durable_core.errors import Fenced
from durable_flow.runtime import start
from durable_postgres import PostgresDurable, _marks
from durable_postgres._migrations import made

LONG = timedelta(hours=1)
OTHER_RECORDS = """
INSERT INTO workflow_checkpoint (workflow, key, value, position, at)
SELECT 'other/' || n / 10, 'step ' || n % 10, '1', n % 10 + 1, now()
FROM generate_series(0, 19999) AS n
"""
COST = """
SELECT sum(calls)::int, sum(shared_blks_hit + shared_blks_read)::int
FROM pg_stat_statements s JOIN pg_database d ON d.oid = s.dbid
WHERE datname = current_database() AND query LIKE '%workflow_record%'
"""


async def begun(store, workflow="order/1"):
    await start(store, workflow)
    (turn,) = await store.begin(LONG, LONG)
    await store.checkpointer.record(turn.holder, "reserve", 1)
    return turn


def lose(operator, workflow="order/1"):
    lost = "DELETE FROM workflow_checkpoint WHERE workflow = %s AND key = 'reserve'"
    assert operator.execute(lost, (workflow,)).rowcount == 1


def remove_migration(operator):
    added = set(made("function")) - set(made("function", up_to=_marks.ADDED_IN - 1))
    operator.execute(f"DROP FUNCTION {', '.join(added)}")
    operator.execute("DELETE FROM workflow_schema WHERE version >= %s", (_marks.ADDED_IN,))


async def orm_step(store, url, holder, key, role):
    async with await psycopg.AsyncConnection.connect(url) as connection:
        await connection.execute(f"SET LOCAL ROLE {role}")
        recorded = await (await store.guest()).apply(connection, holder, key, work)
    return recorded.first


async def work():
    return 1


@pytest.mark.parametrize("call", ["record", "finish"])
async def test_a_loss_fences_only_its_own_pass_in_a_group_of_writes(durable, operator, call):
    turns = [await begun(durable, f"order/{number}") for number in range(6)]
    lose(operator, "order/3")

    def write(turn):
        if call == "finish":
            return durable.finish(turn, "done")
        return durable.checkpointer.record(turn.holder, "ship", 1)

    replies = await asyncio.gather(*map(write, turns), return_exceptions=True)
    assert isinstance(replies.pop(3), Fenced)
    assert [reply.first for reply in replies] == [True] * 5
    assert list(await durable.checkpointer.load("order/3")) == ["input"]


@pytest.mark.parametrize("may_select", [False, True], ids=["no SELECT", "row-level security"])
@pytest.mark.usefixtures("accepts_old_schema")
async def test_an_orm_step_is_checked_as_the_owner(durable, pool, operator, url, may_select):
    """Its role cannot see the records, and got its grants before the migration."""
    role = f"tenant_{uuid4().hex}"
    remove_migration(operator)
    operator.execute(f"CREATE ROLE {role}")
    operator.execute(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}")
    if may_select:
        operator.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
        operator.execute("ALTER TABLE workflow_checkpoint ENABLE ROW LEVEL SECURITY")
    async with PostgresDurable.on(pool) as store:
        intact, parted = await begun(store, "order/2"), await begun(store)
        lose(operator)
        assert await orm_step(store, url, intact.holder, "book", role)
        with pytest.raises(Fenced):
            await orm_step(store, url, parted.holder, "book", role)


async def test_a_server_that_cannot_write_does_not_judge(durable, operator):
    """A standby may yet apply the record, and the payment would run twice."""
    turn = await begun(durable)
    marks = _marks.marks_as_json(durable.checkpointer.footings.of(turn.holder).marks)
    lose(operator)
    operator.execute("SET default_transaction_read_only = on")
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        operator.execute(
            "SELECT workflow_record_v2('order/1', %s, 'pay', '1', NULL, %s, true)",
            (turn.holder.token, marks),
        )


@pytest.mark.usefixtures("accepts_old_schema")
async def test_without_the_migration_a_pass_goes_on_unchecked(durable, pool, operator, url):
    remove_migration(operator)
    async with PostgresDurable.on(pool, create=False) as store:
        turn = await begun(store)
        lose(operator)
        assert (await store.checkpointer.record(turn.holder, "ship", 1)).first
        assert await orm_step(store, url, turn.holder, "book", "NONE")
        assert await store.renew(turn) is not None
        assert (await store.finish(turn, "done")).first


async def test_a_stream_keeps_its_latest_entries_although_its_numbers_jump(durable, operator):
    holder = (await begun(durable)).holder
    publish = "SELECT workflow_publish_v1('order/1', %s, 'step', %s, 300)"
    for first in range(0, 2000, 100):
        values = [str(value) for value in range(first, first + 100)]
        operator.execute(publish, (holder.token, values))
        operator.execute("SELECT pg_sleep(0.001)")
    kept = operator.execute("SELECT value::int FROM workflow_stream ORDER BY number").fetchall()
    assert 300 <= len(kept) <= 300 + 500
    assert [value for (value,) in kept] == list(range(2000 - len(kept), 2000))


async def in_sequence(record):
    for step in range(300):
        await record(f"step {step}")


async def in_a_fan_out(record):
    await asyncio.gather(*(record(f"step {step}") for step in range(500)))


async def in_branches(record):
    async def branch(number):
        for step in range(10):
            await record(f"step {step} of {number}")

    await asyncio.gather(*map(branch, range(50)))


@pytest.mark.slow
@pytest.mark.parametrize("steps", [in_sequence, in_a_fan_out, in_branches])
@pytest.mark.usefixtures("accepts_old_schema")
async def test_the_check_takes_no_request_and_few_buffers(durable, pool, operator, steps):
    """`pytest -s` prints the figures."""

    async def cost(workflow):
        async with PostgresDurable.on(pool, create=False) as store:
            holder = (await begun(store, workflow)).holder
            before = operator.execute(COST).fetchone()
            await steps(lambda key: store.checkpointer.record(holder, key, 1))
            after = operator.execute(COST).fetchone()
        return after[0] - before[0], after[1] - before[1]

    operator.execute(f"CREATE EXTENSION pg_stat_statements; {OTHER_RECORDS}; ANALYZE")
    await cost("order/0")  # fills the caches of the connections
    requests, buffers = await cost("order/1")
    remove_migration(operator)
    await cost("order/2")
    requests_before, buffers_before = await cost("order/3")
    print(f"requests {requests_before} -> {requests}, buffers {buffers_before} -> {buffers}")
    assert requests <= requests_before
    assert buffers <= 1.05 * buffers_before
