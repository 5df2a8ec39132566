"""How many shards a call reaches, and what a search for work reads there."""

import re
from contextlib import contextmanager
from datetime import timedelta

import pytest

from conformance.settings.citus.shop import MINUTE, NOW, begun
from durable_console._service.reading.encoded import revealing
from durable_flow.runtime import cancel, result, revive, send, signal, start, start_many, status

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SHARDS = 4
STATEMENTS = "SELECT query, calls, shared_blks_hit + shared_blks_read FROM pg_stat_statements"
SHARD_IDS = "SELECT shardid, shardminvalue FROM pg_dist_shard WHERE shardminvalue IS NOT NULL"


class Cost:
    def __init__(self):
        self.shards = set()
        self.statements = self.pages = 0


@contextmanager
def measured(shop):
    """Counts the queries that the nodes got for shards."""
    cost = Cost()
    shop.query("SELECT run_command_on_workers('SELECT pg_stat_statements_reset()')")
    yield cost
    ranges = dict(shop.query(SHARD_IDS))
    for node in shop.cluster.workers:
        for query, calls, pages in node.query(f"{STATEMENTS} WHERE query !~ 'ANALYZE|_size'"):
            ids = re.findall(r"workflow_[a-z]+_(\d+)", query)
            if shards := {ranges[one] for one in ids if one in ranges}:
                cost.shards |= shards
                cost.statements += int(calls)
                cost.pages += int(pages)


CALLS = {
    "status": status,
    "unknown": lambda store, workflow: status(store, f"{workflow}0"),
    "console": lambda store, workflow: status(revealing(store), workflow),
    "signal": lambda store, workflow: signal(store, workflow, "paid", True),
    "send": lambda store, workflow: send(store, workflow, 1),
    "repeated start": start,
    "result": result,
    "wait": lambda store, workflow: result(store, workflow, wait=timedelta(seconds=1)),
    "revive": revive,
    "cancel": cancel,
}


@pytest.mark.parametrize("call", CALLS)
async def test_a_call_for_one_workflow_reaches_one_shard(shop, call):
    """[CAT-LOOKUP] A function that runs on the node sends no query at all."""
    async with shop.open() as store:
        await start(store, "order/1")
        await store.pause(await begun(store), None)
    async with shop.open() as store:
        with measured(shop) as cost:
            await CALLS[call](store, "order/1")
    assert len(cost.shards) <= 1


@pytest.mark.parametrize("call", ["signal", "send", "repeated start"])
async def test_a_call_in_a_transaction_reaches_one_shard(shop, call):
    async with shop.open() as store:
        await start(store, "order/1")
        with measured(shop) as cost:
            async with shop.transaction() as connection:
                await CALLS[call](store.joined(connection), "order/1")
    assert len(cost.shards) == 1


async def test_the_entry_of_an_expired_lease_is_as_listed(shop):
    """[CAT-LOOKUP]"""
    async with shop.open(lease=timedelta(milliseconds=50)) as store:
        await start(store, "order/1", ahead=MINUTE)
        await begun(store)
        while (found := await store.look_up("order/1")).state == "running":
            pass
        assert found.lapses == 1
        assert await store.workflows() == [found]


async def test_a_search_asks_each_shard_three_times(shop):
    async with shop.open(lease=10 * MINUTE) as store:
        await start(store, "running")
        await begun(store)
        await start(store, "sleeping", delay=10 * MINUTE, ahead=MINUTE)
    async with shop.open() as store:
        with measured(shop) as cost:
            assert await store.begin(NOW, MINUTE) == []
    assert cost.statements == 3 * SHARDS


@pytest.mark.parametrize("others", [0, 60])
async def test_a_search_finds_a_lease_from_before_the_clock_was_set_back(shop, others):
    """[CKP-CLAIM-BACK] Also behind more leases than it reads."""
    queue = f"{shop.schema}.workflow_queue"
    async with shop.open(lease=10 * MINUTE) as store:
        await start_many(store, {f"w{number}": None for number in range(1 + others)})
        assert len(await store.begin(NOW, MINUTE, limit=100)) == 1 + others
        shop.query(f"UPDATE {queue} SET look = now() + interval '1 day' WHERE workflow = 'w0'")
        await store.begin(NOW, MINUTE)
    assert shop.query(f"SELECT workflow FROM {queue} WHERE look > now() + interval '1 hour'") == []


async def test_a_search_reads_no_timers_although_the_statistics_show_only_leases(shop):
    queue = f"{shop.schema}.workflow_queue"
    async with shop.open(lease=10 * MINUTE) as store:
        for number in range(20):
            await start(store, f"running/{number}")
            await begun(store)
        shop.query(f"ANALYZE {queue}")
        shop.query(f"""
            INSERT INTO {queue} (workflow, queue, due, attempt, lapses, newer)
            SELECT 'timer/' || n, 'default', now() + interval '1 day', 1, 0, false
            FROM generate_series(1, 20000) AS n
        """)
        with measured(shop) as cost:
            assert await store.begin(NOW, MINUTE) == []
    assert 0 < cost.pages < 25 * SHARDS
