"""An application on the cluster, and a count of its two-phase commits."""

import asyncio
import itertools
import secrets
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta

import psycopg

import durable_postgres
from durable_flow.runtime import Worker, send, start

MINUTE = timedelta(minutes=1)
NOW = timedelta(0)


class Shop:
    """A schema with a store, and the application's tables of each kind."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.query = cluster.coordinator.query
        self.schema = f"shop_{secrets.token_hex(4)}"

    def open(self, url=None, **options):
        return durable_postgres.open(url or self.cluster.url, schema=self.schema, **options)

    def add_role(self):
        """Returns a role that may read and call the store, and its URL."""
        role = f"app_{self.schema}"
        self.query(f"""
            CREATE ROLE {role} LOGIN;
            GRANT USAGE ON SCHEMA {self.schema} TO {role};
            GRANT SELECT ON ALL TABLES IN SCHEMA {self.schema} TO {role};
            GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {self.schema} TO {role};
            GRANT USAGE ON ALL SEQUENCES IN SCHEMA {self.schema} TO {role}
        """)
        return role, self.cluster.url.replace("postgres@", f"{role}@")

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


@asynccontextmanager
async def working(store, bodies):
    worker = asyncio.create_task(Worker(store).run(bodies))
    try:
        yield
    finally:
        worker.cancel()
        await asyncio.wait([worker])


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
