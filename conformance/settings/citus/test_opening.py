"""What opening recognizes, makes safe and refuses, and what `diagnose` reports."""

from collections import Counter

import psycopg
import pytest

import durable_core
import durable_postgres
from conformance.settings.citus.shop import MINUTE, begun, every_call, orm_step
from durable_conformance.servers import QueryError
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_flow.runtime import start
from durable_postgres._schema import printed, printed_for_coordinator

pytestmark = pytest.mark.slow


async def test_the_layout_is_chosen_once_and_then_recognized(empty):
    async with durable_core.open(f"{empty.cluster.url}?layout=citus", schema=empty.schema) as store:
        await start(store, "w", 1)
    async with empty.open(create=False) as store:
        assert (await begun(store)).holder.workflow == "w"
    with pytest.raises(SchemaMismatch, match="has the Citus layout"):
        async with empty.open(layout="plain"):
            pass


async def test_opening_applies_the_layout_again_after_a_migration(empty):
    empty.query(printed(empty.schema, layout="citus"))
    empty.query(f"""
        UPDATE {empty.schema}.workflow_layout SET version = version - 1;
        ALTER FUNCTION {empty.schema}.workflow_record_v1 SET plan_cache_mode = force_generic_plan
    """)
    with pytest.raises(SchemaMismatch, match="upgraded without its layout"):
        async with empty.open(create=False):
            pass
    async with empty.open() as store:
        assert (await store.checkpointer.supply("w", "key", 1)).value == 1


async def test_tables_that_are_not_co_located_are_refused(empty):
    empty.query(printed(empty.schema, layout="citus"))
    empty.query(
        f"SELECT update_distributed_table_colocation('{empty.schema}.workflow_tag', 'none')"
    )
    with pytest.raises(SchemaMismatch, match=r"workflow_tag must be distributed .* co-located"):
        async with empty.open():
            pass


async def test_the_command_restores_what_citus_drops_with_a_rewritten_table(empty):
    name = empty.schema
    empty.query(printed(name, layout="citus"))
    empty.query(f"SELECT update_distributed_table_colocation('{name}.workflow_claim', 'none')")
    empty.query(f"""
        SELECT alter_distributed_table(
            '{name}.workflow_claim', colocate_with => '{name}.workflow_checkpoint')
    """)
    with pytest.raises(SchemaMismatch, match=r"has lost functions.*--layout=citus"):
        async with empty.open():
            pass
    empty.query(printed(name, layout="citus"))
    async with empty.open(create=False) as store:
        await run_one_workflow(store)
        assert len(await store.recent()) == len(await store.workflows(contains="w")) == 1


async def test_the_command_for_a_missing_schema_has_the_wanted_layout(empty):
    with pytest.raises(SchemaMismatch, match=f"schema {empty.schema} --layout=citus"):
        async with empty.open(layout="citus", create=False):
            pass


async def test_a_keyword_cannot_name_a_distributed_schema(empty):
    empty.schema = "order"
    with pytest.raises(Misconfigured, match="no keyword of SQL, not 'order'"):
        async with empty.open(layout="citus"):
            pass
    with pytest.raises(QueryError, match="no keyword of SQL"):
        empty.query(printed("order", layout="citus"))


@pytest.mark.parametrize("is_undone", [False, True])
async def test_a_plain_schema_with_distributed_tables_is_refused_until_it_moves(empty, is_undone):
    empty.query(printed(empty.schema))
    table = f"{empty.schema}.workflow_checkpoint"
    empty.query(f"SELECT create_distributed_table('{table}', 'workflow', colocate_with => 'none')")
    with pytest.raises(SchemaMismatch, match="Citus has distributed workflow_checkpoint: run"):
        async with empty.open():
            pass
    if is_undone:
        empty.query(f"SELECT undistribute_table('{table}')")
    empty.query(printed(empty.schema, layout="citus"))
    async with empty.open() as store:
        await run_one_workflow(store)


async def two_phases_of_each_effect(shop, store):
    counts = Counter()
    holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
    with shop.counting(counts, "transact"):
        await store.checkpointer.transact(holder, "effect", shop.effect("w"))
    with shop.counting(counts, "ORM step"):
        await orm_step(shop, store, holder, "orm", "w")
    for is_first in (True, False):
        with shop.counting(counts, f"joined, first: {is_first}"):
            async with shop.transaction() as connection:
                if not is_first:
                    await connection.execute(shop.insert(), ("w",))
                await start(store.joined(connection), f"joined {is_first}", 1)
                if is_first:
                    await connection.execute(shop.insert(), ("w",))
    return list(counts.values())


async def test_opening_makes_an_undistributed_store_atomic(empty):
    async with empty.open() as store:
        empty.add_tables(beside="none")
        assert await two_phases_of_each_effect(empty, store) == [1, 1, 1, 1]
        assert any("on the Citus coordinator" in said for _, said in await store.diagnose())
    with pytest.raises(Misconfigured, match="single_node=True needs the Citus layout"):
        async with empty.open(single_node=True):
            pass


async def test_an_undistributed_store_refuses_effects_until_it_is_atomic(empty):
    empty.query(printed(empty.schema))
    empty.add_tables(beside="none")
    async with empty.open(create=False) as store:
        holder = await store.checkpointer.claim("refused", MINUTE, MINUTE)
        await store.checkpointer.record(holder, "step", 1)
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await store.checkpointer.transact(holder, "effect", empty.effect("w"))
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await orm_step(empty, store, holder, "orm", "w")
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            async with empty.transaction() as connection:
                await start(store.joined(connection), "joined", 1)
        assert [said for verdict, said in await store.diagnose() if verdict == "bad"]
    empty.query(printed_for_coordinator(empty.schema))
    async with empty.open(create=False) as store:
        assert await two_phases_of_each_effect(empty, store) == [1, 1, 1, 1]


async def test_diagnose_names_other_groups_and_two_phase_commits(shop):
    shop.query(printed("a_store_apart", layout="citus"))
    table = f"{shop.schema}.a_table_apart"
    shop.query(f"CREATE TABLE {table} (id text)")
    shop.query(f"SELECT create_distributed_table('{table}', 'id', colocate_with => 'none')")
    async with shop.open() as store:
        warnings = [said for verdict, said in await store.diagnose() if verdict == "warning"]
        assert ["not co-located" in warnings[0], "two-phase" in warnings[1]] == [True, True]
        assert "a_store_apart" not in warnings[0]
        shop.query("SELECT recover_prepared_transactions()")
        assert ("good", "the coordinator has no record of a recent two-phase commit") in (
            await store.diagnose()
        )


async def test_a_role_needs_the_documented_grants(shop):
    role, url = shop.add_role()
    with pytest.raises(SchemaMismatch, match="grant INSERT, UPDATE and DELETE on workflow_"):
        async with shop.open(url):
            pass
    shop.query(f"GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {shop.schema} TO {role}")
    counts = Counter()
    async with shop.open(url) as store:
        await every_call(shop, store, "w", lambda kind: shop.counting(counts, kind), url)
        assert [listed.state for listed in await store.workflows(tags={"a": "b"})] == ["finished"]
        assert "bad" not in [verdict for verdict, _ in await store.diagnose()]
    assert counts.total() == 0


async def test_a_role_without_write_grants_uses_an_undistributed_store(empty):
    empty.query(printed(empty.schema))
    empty.add_tables(beside="none")
    role, url = empty.add_role()
    empty.query(f"GRANT INSERT ON {empty.schema}.orders TO {role}")
    async with empty.open(url) as store:  # it may not make the store atomic
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await store.guest()
    empty.query(printed_for_coordinator(empty.schema))
    counts = Counter()
    async with empty.open(url) as store:
        holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
        with empty.counting(counts, "transact"):
            await store.checkpointer.transact(holder, "effect", empty.effect("w"))
        with empty.counting(counts, "joined"):
            async with empty.transaction(url) as connection:
                await connection.execute(empty.insert(), ("w",))
                await start(store.joined(connection), "joined", 1)
    assert counts == {"transact": 1, "joined": 1}


async def test_an_owner_who_is_no_superuser_creates_the_layout(cluster):
    cluster.coordinator.query("CREATE ROLE owner LOGIN")
    url = cluster.url.replace("postgres@", "owner@")
    options = {"schema": "owned", "layout": "citus"}
    with pytest.raises(SchemaMismatch, match="--layout=citus"):
        async with durable_postgres.open(url, **options):
            pass
    cluster.coordinator.query("GRANT CREATE ON DATABASE postgres TO owner")
    async with durable_postgres.open(url, **options) as store:
        await run_one_workflow(store)
        assert "bad" not in [verdict for verdict, _ in await store.diagnose()]


async def run_one_workflow(store):
    await start(store, "w", 1)
    turn = await begun(store)
    await store.checkpointer.transact(turn.holder, "effect", select_one)
    await store.finish(turn, "done")
    assert [listed.state for listed in await store.workflows()] == ["finished"]


async def select_one(cursor):
    await cursor.execute("SELECT 1")


async def test_the_layout_runs_on_a_coordinator_without_workers(cluster):
    cluster.coordinator.query("CREATE DATABASE alone")
    url = cluster.url.removesuffix("postgres") + "alone"
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE EXTENSION citus")
    async with durable_postgres.open(url, layout="citus") as store:
        await run_one_workflow(store)
        warnings = [said for verdict, said in await store.diagnose() if verdict == "warning"]
    assert any("has no worker node" in said for said in warnings)


async def test_a_worker_node_is_refused(shop):
    with pytest.raises(SchemaMismatch, match="connect to its coordinator"):
        async with shop.open(shop.cluster.workers[0].url):
            pass


async def test_single_node_is_refused_before_a_plain_schema_is_created(empty):
    with pytest.raises(Misconfigured, match="single_node=True needs the Citus layout"):
        async with empty.open(single_node=True):
            pass
    assert empty.query(f"SELECT to_regnamespace('{empty.schema}')") == [[None]]


async def test_the_promises_are_those_of_the_weakest_node(shop):
    node = shop.cluster.workers[0]
    async with shop.open() as store:
        assert (await store.describe()).survives_kill == "yes"
        node.query("ALTER SYSTEM SET synchronous_commit = off")
        try:
            node.restart()
            assert (await store.describe()).survives_kill == "no"
            assert any(f"{node.port} can lose commits" in said for said in await faults(store))
        finally:
            node.query("ALTER SYSTEM RESET synchronous_commit")
            node.stop()
        try:
            assert (await store.describe()).survives_kill == "unknown"
            assert any(f"{node.port}: no worker can" in said for said in await faults(store))
        finally:
            node.start()


async def faults(store):
    return [said for verdict, said in await store.diagnose() if verdict == "bad"]
