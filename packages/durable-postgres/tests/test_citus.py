"""The store on a Citus coordinator with two workers: commits, refusals, roles, and the move."""

import asyncio
import itertools
import secrets
from collections import Counter
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta

import psycopg
import pytest

import durable_core
import durable_postgres
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished, Worker, result, send, start
from durable_core.contract import Slot, Start
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres.schema import printed, printed_for_coordinator

pytestmark = pytest.mark.slow

MINUTE = timedelta(minutes=1)
NOW = timedelta(0)
SETTINGS = {
    "fsync": "off",
    "shared_preload_libraries": "citus,pg_stat_statements",
    "pg_stat_statements.track": "all",
    "citus.recover_2pc_interval": "-1",  # it would empty pg_dist_transaction
}


@pytest.fixture(scope="module")
def cluster():
    with or_say_so(servers.citus(settings=SETTINGS)) as given:
        given.coordinator.query("CREATE EXTENSION pg_stat_statements")
        yield given


class Shop:
    """A schema with a store, and the application's tables of each kind."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.query = cluster.coordinator.query
        self.schema = f"shop_{secrets.token_hex(4)}"

    def open(self, url=None, **options):
        return durable_postgres.open(url or self.cluster.url, schema=self.schema, **options)

    def add_tables(self, beside=None):
        name = self.schema
        self.query(f"""
            CREATE TABLE {name}.orders (id text COLLATE "C", number serial);
            CREATE TABLE {name}.prices (id text);
            CREATE TABLE {name}.notes (id text);
            SELECT create_reference_table('{name}.prices');
            SELECT create_distributed_table(
                '{name}.orders', 'id', colocate_with => '{beside or f"{name}.workflow_checkpoint"}')
        """)

    def insert(self, table="orders"):
        return f"INSERT INTO {self.schema}.{table} (id) VALUES (%s)"

    def effect(self, row, table="orders"):
        async def insert(cursor):
            await cursor.execute(self.insert(table), (row,))
            return row

        return insert

    def rows(self, row, table="orders"):
        return int(
            self.query(f"SELECT count(*) FROM {self.schema}.{table} WHERE id = '{row}'")[0][0]
        )

    def node_of(self, row):
        shard = f"get_shard_id_for_distribution_column('{self.schema}.orders', '{row}')"
        return self.query(f"SELECT nodeport FROM pg_dist_shard_placement WHERE shardid = {shard}")

    def elsewhere(self, row):
        """An id on the other node."""
        others = (f"{row}/{number}" for number in itertools.count())
        return next(one for one in others if self.node_of(one) != self.node_of(row))

    def two_phase_commits(self):
        """The transactions that any node has coordinated in two phases."""
        count = "SELECT count(DISTINCT regexp_replace(gid, '_\\d+$', '')) FROM pg_dist_transaction"
        return sum(int(node.query(count)[0][0]) for node in self.cluster.nodes)

    @contextmanager
    def counting(self, counts, kind):
        before = self.two_phase_commits()
        yield
        counts[kind] += self.two_phase_commits() - before

    @asynccontextmanager
    async def transaction(self, url=None):
        """The application's transaction, committed at the end."""
        connection = await psycopg.AsyncConnection.connect(url or self.cluster.url)
        try:
            yield connection
            await connection.commit()
        finally:
            await connection.close()


@pytest.fixture
def empty(cluster):
    return Shop(cluster)


@pytest.fixture(scope="module")
def distributed(cluster):
    shop = Shop(cluster)
    shop.query(printed(shop.schema, layout="citus"))
    shop.add_tables()
    return shop


@pytest.fixture
def shop(distributed):
    """The module's store in the Citus layout, without workflows."""
    for table in ("queue", "checkpoint", "claim", "priority", "tag", "sent", "waiting"):
        distributed.query(f"DELETE FROM {distributed.schema}.workflow_{table}")
    return distributed


async def begun(store):
    (turn,) = await store.begin(MINUTE, MINUTE, worker="worker")
    return turn


async def orm_step(shop, store, holder, key, row, table="orders"):
    async with shop.transaction() as connection:

        async def work():
            await connection.execute(shop.insert(table), (row,))

        await (await store.guest()).apply(connection, holder, key, work)


async def every_call(shop, store, workflow, counted, url=None):
    """Takes a workflow through each kind of call, on rows that are co-located with it."""
    await calls_of_a_pass(shop, store, workflow, counted)
    await calls_of_a_client(shop, store, workflow, counted, url)


async def calls_of_a_pass(shop, store, workflow, counted):
    records = store.checkpointer
    with counted("start with options"):
        await start(store, workflow, 1, tags={"a": "b"}, ahead=MINUTE, deadline=MINUTE)
    with counted("begin"):
        turn = await begun(store)
    with counted("step"):
        await records.record(turn.holder, "step", 1)
    with counted("renew"):
        await store.renew(turn, waiting=[])
    with counted("transact"):
        await records.transact(turn.holder, "effect", shop.effect(workflow))
    with counted("ORM step"):
        await orm_step(shop, store, turn.holder, "orm", workflow)
    with counted("tags"):
        await store.tag(turn.holder, {"a": None, "c": "d"})
    with counted("publish"):
        await records.publish(turn.holder, "step", [1, 2])
    with counted("send"):
        await store.deliver(workflow, 1, once="first", asked=True)
        await store.deliver(workflow, 2, once="second")
    with counted("restart"):
        await store.restart(turn, 2, after="inbox:" + "1".zfill(20))
    with counted("fail and revive"):
        await store.fail(await begun(store), "broken", None)
        assert await store.revive(workflow)
    with counted("pause"):
        await store.pause(await begun(store), datetime.now(UTC))
    with counted("finish"):
        await store.finish(await begun(store), "done")


async def calls_of_a_client(shop, store, workflow, counted, url):
    with counted("send with start"):
        await send(store, workflow, "again", start=3)
    await store.finish(await begun(store), "done")
    with counted("joined send with start"):
        async with shop.transaction(url) as connection:
            await send(store.joined(connection), workflow, "once more", start=4)
    with counted("delete"):
        await store.delete(workflow)
    with counted("joined start"):
        async with shop.transaction(url) as connection:
            await connection.execute(shop.insert(), (workflow,))
            await start(store.joined(connection), workflow, 5, tags={"a": "b"})
    await store.finish(await begun(store), "done")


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
    assert len(turns) == 20
    assert dict(counts) == dict.fromkeys(counts, 0)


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


async def test_a_plain_schema_with_distributed_tables_is_refused(empty):
    empty.query(printed(empty.schema))
    table = f"{empty.schema}.workflow_stream"
    empty.query(f"SELECT create_distributed_table('{table}', 'workflow', colocate_with => 'none')")
    with pytest.raises(SchemaMismatch, match="Citus has distributed workflow_stream"):
        async with empty.open():
            pass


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
    table = f"{shop.schema}.a_table_apart"
    shop.query(f"CREATE TABLE {table} (id text)")
    shop.query(f"SELECT create_distributed_table('{table}', 'id', colocate_with => 'none')")
    async with shop.open() as store:
        warnings = [said for verdict, said in await store.diagnose() if verdict == "warning"]
        assert ["not co-located" in warnings[0], "two-phase" in warnings[1]] == [True, True]
        shop.query("SELECT recover_prepared_transactions()")
        assert ("good", "the coordinator has no record of a recent two-phase commit") in (
            await store.diagnose()
        )


async def test_a_role_needs_the_documented_grants(shop):
    role = f"app_{shop.schema}"
    url = shop.cluster.url.replace("postgres@", f"{role}@")
    shop.query(f"""
        CREATE ROLE {role} LOGIN;
        GRANT USAGE ON SCHEMA {shop.schema} TO {role};
        GRANT SELECT ON ALL TABLES IN SCHEMA {shop.schema} TO {role};
        GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {shop.schema} TO {role};
        GRANT USAGE ON ALL SEQUENCES IN SCHEMA {shop.schema} TO {role}
    """)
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


@pytest.mark.parametrize("partitions", [0, 2])
async def test_a_store_moves_into_the_layout_with_workflows_in_flight(empty, partitions):
    """Some wait for an answer, some are due, and a worker has died with one."""
    empty.query(printed(empty.schema, partitions=partitions))
    empty.query(f'CREATE TABLE {empty.schema}.orders (id text COLLATE "C")')
    names = [f"order/{number}" for number in range(12)]
    asking = asyncio.Queue()

    async def order(run):
        name = await run.input(str)
        await run.transact("insert", empty.effect(name), str)
        asking.put_nowait(name)
        return await run.awaiting("answer", str)

    @asynccontextmanager
    async def working(store):
        worker = asyncio.create_task(Worker(store).run({"order": order}))
        yield
        worker.cancel()
        await asyncio.wait([worker])

    async with empty.open(lease=timedelta(seconds=1)) as before:
        async with working(before):
            for name in names[:8]:
                await start(before, name, name, tags={"moved": "yes"})
                await asking.get()
        for name in names[8:]:
            await start(before, name, name, tags={"moved": "yes"})
        await begun(before)
        history = await before.checkpointer.history(names[0])
        with pytest.raises(SchemaMismatch, match="To move it, stop its programs"):
            async with empty.open(layout="citus"):
                pass

        empty.query(printed(empty.schema, layout="citus"))

        with pytest.raises(psycopg.Error, match="restart this program"):
            await before.begin(NOW, MINUTE)
    empty.query(f"""
        SELECT create_distributed_table(
            '{empty.schema}.orders', 'id', colocate_with => '{empty.schema}.workflow_checkpoint')
    """)
    async with empty.open(layout="citus", single_node=True) as store:
        assert await store.checkpointer.history(names[0]) == history
        assert len(await store.workflows(tags={"moved": "yes"})) == len(names)
        async with working(store):
            for name in names:
                await store.arrive(name, "answer", "yes")
            for name in names:
                assert await result(store, name, str, wait=MINUTE) == Finished("yes")
    assert [empty.rows(name) for name in names] == [1] * len(names)
