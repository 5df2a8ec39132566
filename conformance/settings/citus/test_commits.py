"""Counts the two-phase commits of each kind of call: the contract also holds with them."""

import asyncio
from collections import Counter
from datetime import UTC, datetime, timedelta

import psycopg
import pytest

from conformance.settings.citus.shop import MINUTE, NOW, begun, every_call, orm_step, working
from durable_core import Finished
from durable_core.contract import Slot, Start
from durable_core.errors import Misconfigured
from durable_flow.runtime import Again, cancel, result, signal, start, start_many

pytestmark = pytest.mark.slow


async def test_a_call_on_co_located_rows_is_one_local_commit(shop):
    counts = Counter()
    async with shop.open() as store:
        for number in range(8):
            await every_call(shop, store, f"w{number}", lambda kind: shop.counting(counts, kind))
        with shop.counting(counts, "sweep"):
            assert await store.sweep(datetime.now(UTC)) == 8
        with shop.counting(counts, "batches"):
            await store.start_many([Start(f"many{number}", 1) for number in range(20)])
            turns = await store.begin(NOW, MINUTE, limit=20)
            async with asyncio.TaskGroup() as group:
                for turn in turns:
                    group.create_task(store.checkpointer.record(turn.holder, "step", 1))
                    group.create_task(store.renew(turn))
        with shop.counting(counts, "concurrent answers and starts"):
            await asyncio.gather(*(store.arrive(f"many{n}", "answer", 1) for n in range(20)))
            await asyncio.gather(*(start(store, f"more{n}", 1) for n in range(20)))
        with shop.counting(counts, "concurrent ends"):
            await asyncio.gather(*(store.pause(turn, None) for turn in turns[:10]))
            await asyncio.gather(*(store.finish(turn, 1) for turn in turns[10:]))
    assert len(turns) == 20
    assert dict(counts) == dict.fromkeys(counts, 0)


async def test_a_worker_makes_no_two_phase_commit(shop):
    """Children on both nodes, restarts, signals, cancellations, and the sweeps of retention."""

    async def parent(run):
        if await run.input(int) == 0:
            return Again(1)
        await run.transact("insert", shop.effect(run.workflow), str)
        inserted[run.workflow].set()
        await run.sleep("nap", timedelta(milliseconds=1))
        doubled = await run.children("parts", "child", range(6), returns=int)
        return sum(doubled) + await run.awaiting("bonus", int)

    async def double(number) -> int:
        return 2 * number

    async def child(run):
        return await run.step("double", double, await run.input(int))

    async def guardian(run):
        return await run.children("wards", "ward", range(6), returns=int)

    async def ward(run):
        waiting.put_nowait(run.workflow)
        return await run.awaiting("never", int)

    waiting = asyncio.Queue()
    counts = Counter()
    parents = [f"parent/{number}" for number in range(4)]
    inserted = {name: asyncio.Event() for name in parents}
    bodies = {"parent": parent, "child": child, "guardian": guardian, "ward": ward}
    async with shop.open() as store, working(store, bodies):
        with shop.counting(counts, "restart, children and signal"):
            await start_many(store, dict.fromkeys(parents, 0))
            for name in parents:
                await inserted[name].wait()
                await signal(store, name, "bonus", 1)
            for name in parents:
                assert await result(store, name, int, wait=MINUTE) == Finished(31)
        with shop.counting(counts, "cancel with children"):
            await start(store, "guardian/1")
            wards = set()
            while len(wards) < 6:
                wards.add(await waiting.get())
            await cancel(store, "guardian/1")
            for name in ("guardian/1", *wards):
                assert await result(store, name, wait=MINUTE) is not None
    with shop.counting(counts, "retention"):
        async with shop.open(retention=timedelta(seconds=1)) as store:
            while await store.workflows(state="finished"):
                await store.begin(timedelta(seconds=0.2), MINUTE)
    assert dict(counts) == dict.fromkeys(counts, 0)


async def test_concurrent_records_of_one_workflow_keep_their_order(shop):
    keys = [f"step {number}" for number in range(40)]
    async with shop.open() as store:
        holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
        await asyncio.gather(*(store.checkpointer.record(holder, key, 1) for key in keys))
        assert list(await store.checkpointer.load("w")) == keys


async def test_what_leaves_the_node_is_a_two_phase_commit(shop):
    """This also shows that the count sees them."""
    counts = Counter()
    far = shop.elsewhere("w")
    async with shop.open() as store:
        holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
        for table, row in (("orders", far), ("prices", "w"), ("notes", "w")):
            with shop.counting(counts, f"transact on {table}"):
                await store.checkpointer.transact(holder, table, shop.effect(row, table))
        with shop.counting(counts, "joined, and then the coordinator's table"):
            async with shop.transaction() as connection:
                await start(store.joined(connection), "joined", 1)
                await connection.execute(shop.insert("notes"), ("joined",))
        with shop.counting(counts, "pause_queue"):
            await store.pause_queue("other")
    assert dict(counts) == dict.fromkeys(counts, 1)


async def test_a_limit_needs_two_phases_only_to_wake_on_two_nodes(shop):
    counts = Counter()
    workflows = ["holder", "second", shop.elsewhere("second")]
    slots = [Slot("limit", "step", 1, None)]
    async with shop.open() as store:
        holders = []
        for workflow in workflows:
            await start(store, workflow, 1)
            turn = await begun(store)
            holders.append(turn.holder)
            with shop.counting(counts, "acquire"):
                if await store.acquire(turn.holder, slots, MINUTE) is not None:
                    await store.pause(turn, datetime.now(UTC) + 60 * MINUTE)
        with shop.counting(counts, "vacate"):
            await store.vacate(holders[0], slots, MINUTE)
        assert (await begun(store)).holder.workflow == "second"
    assert counts == {"acquire": 0, "vacate": 1}


async def test_the_nodes_share_rows_and_calls(shop):
    """A step is one statement of the coordinator, and runs on the node of its workflow."""
    for node in shop.cluster.nodes:
        node.query("SELECT pg_stat_statements_reset()")
    async with shop.open() as store:
        for number in range(100):
            await start(store, f"w{number}", 1)
            turn = await begun(store)
            await store.checkpointer.record(turn.holder, "step", 1)
            await store.finish(turn, "done")
    inserts = (
        "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements "
        "WHERE query LIKE 'INSERT INTO%workflow_checkpoint %'"
    )
    on_coordinator, *on_workers = (int(node.query(inserts)[0][0]) for node in shop.cluster.nodes)
    rows = shop.query(f"""
        SELECT sum(result::integer) FROM run_command_on_placements(
            '{shop.schema}.workflow_checkpoint', 'SELECT count(*) FROM %s') GROUP BY nodeport
    """)
    assert on_coordinator == 0
    assert min(on_workers) > 90
    assert [int(count) > 90 for (count,) in rows] == [True, True]


async def test_single_node_refuses_effects_that_leave_the_node(shop):
    far = shop.elsewhere("pinned")
    async with shop.open(single_node=True) as store:
        records = store.checkpointer
        holder = await records.claim("pinned", MINUTE, MINUTE)
        for number in range(40):  # a sequence writes to the coordinator's log now and then
            await records.transact(holder, f"near {number}", shop.effect("pinned"))
        for table, row in (("orders", far), ("prices", "pinned"), ("notes", "pinned")):
            with pytest.raises(Misconfigured, match=r"'far' of workflow 'pinned' wrote outside"):
                await records.transact(holder, "far", shop.effect(row, table))
            with pytest.raises(psycopg.NotSupportedError, match="cannot PREPARE"):
                await orm_step(shop, store, holder, "far", row, table)
            assert shop.rows(row, table) == 0
        assert "far" not in await records.load("pinned")


async def test_single_node_refuses_joined_calls_that_leave_the_node(shop):
    far = shop.elsewhere("near")
    url = f"{shop.cluster.url}?single_node=true"

    async def start_and_insert(table, row):
        async with shop.transaction() as connection:
            await start(store.joined(connection), "near", 1)
            await connection.execute(shop.insert(table), (row,))

    async with shop.open(url) as store:
        for table, row in (("orders", far), ("notes", "near")):
            with pytest.raises(psycopg.NotSupportedError, match="cannot PREPARE"):
                await start_and_insert(table, row)
        with pytest.raises(psycopg.NotSupportedError, match="cannot PREPARE"):
            async with shop.transaction() as connection:
                await start_many(store.joined(connection), {"near": 1, far: 1})
        assert await store.workflows() == []
        counts = Counter()
        await every_call(shop, store, "near", lambda kind: shop.counting(counts, kind))
    assert counts.total() == 0


async def test_a_burst_for_a_limit_keeps_its_order_with_a_commit_for_each_call(shop):
    slots = [Slot("burst", "call", 8, MINUTE)]
    async with shop.open() as store:
        await start_many(store, dict.fromkeys(f"w{number}" for number in range(12)))
        turns = await store.begin(NOW, MINUTE, limit=12)
        ends = await asyncio.gather(*(store.acquire(turn.holder, slots, MINUTE) for turn in turns))
    assert [end and end.behind for end in ends] == [None] * 8 + [0, 1, 2, 3]
    places = f"{shop.schema}.workflow_place WHERE name = 'burst'"
    assert shop.query(f"SELECT count(DISTINCT xmin::text) FROM {places}") == [["8"]]
