"""A store in a cluster that changes around it: a restored dump, and the first worker node."""

import shutil
import subprocess
from collections import Counter

import pytest

from conformance.settings.citus.shop import MINUTE, Shop, every_call, orm_step
from conformance.settings.citus.test_opening import two_phases_of_each_effect
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_flow.runtime import start
from durable_postgres._schema import printed, printed_for_coordinator

pytestmark = pytest.mark.slow
needs_programs = pytest.mark.skipif(not shutil.which("psql"), reason="needs psql and pg_dump")


def dump_and_restore(shop):
    """Leaves what a new cluster would have: the schema as `pg_dump` writes it."""
    url = shop.cluster.url
    dump = subprocess.run(["pg_dump", "-n", shop.schema, url], check=True, capture_output=True)
    shop.query(f"DROP SCHEMA {shop.schema} CASCADE")
    restore = ["psql", "-q", "-v", "ON_ERROR_STOP=1", url]
    subprocess.run(restore, input=dump.stdout, check=True, capture_output=True)


@needs_programs
@pytest.mark.parametrize("partitions", [0, 2])
async def test_a_restored_dump_opens_after_the_command(empty, partitions):
    name = empty.schema
    empty.query(printed(name, partitions=partitions))
    empty.query(printed(name, layout="citus"))
    empty.add_tables()
    role, url = empty.add_role()
    empty.query(f"GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {name} TO {role}")
    async with empty.open(url) as store:
        await start(store, "old", 1, delay=60 * MINUTE, tags={"kept": "yes"})
        history = await store.checkpointer.history("old")

    dump_and_restore(empty)

    with pytest.raises(SchemaMismatch, match=f"restore of a pg_dump: run .* {name} --layout=citus"):
        async with empty.open():
            pass
    for _ in range(2):
        empty.query(printed(name, layout="citus"))
    beside = f"colocate_with => '{name}.workflow_checkpoint'"
    empty.query(f"SELECT create_distributed_table('{name}.orders', 'id', {beside})")
    counts = Counter()
    async with empty.open(url, create=False) as store:
        assert await store.checkpointer.history("old") == history
        assert [one.state for one in await store.workflows(tags={"kept": "yes"})] == ["sleeping"]
        await every_call(empty, store, "new", lambda kind: empty.counting(counts, kind), url)
    assert counts.total() == 0


@needs_programs
async def test_a_restored_undistributed_store_is_made_atomic_again(empty):
    async with empty.open():
        pass
    dump_and_restore(empty)
    empty.add_tables(beside="none")
    async with empty.open() as store:
        assert await two_phases_of_each_effect(empty, store) == [1, 1, 1, 1]


@pytest.fixture
def alone():
    """A shop on a coordinator, with a server that is not yet its worker node."""
    settings = {"citus.recover_2pc_interval": "-1"}  # it would empty pg_dist_transaction
    with or_say_so(servers.citus(workers=1, settings=settings)) as cluster:
        shop = Shop(cluster)
        shop.query(f"SELECT citus_remove_node('127.0.0.1', {cluster.workers[0].port})")
        yield shop


def add_first_node(shop):
    shop.query(f"SELECT citus_add_node('127.0.0.1', {shop.cluster.workers[0].port})")
    shop.add_tables(beside="none")


async def test_a_store_that_was_opened_before_the_first_node_commits_atomically(alone):
    async with alone.open() as store:
        add_first_node(alone)
        assert await two_phases_of_each_effect(alone, store) == [1, 1, 1, 1]


async def test_a_store_that_may_not_change_the_schema_works_until_the_first_node(alone):
    alone.query(printed(alone.schema))
    alone.query(f"CREATE TABLE {alone.schema}.earlier (id text)")
    async with alone.open(create=False) as store:
        holder = await store.checkpointer.claim("before", MINUTE, MINUTE)
        await store.checkpointer.transact(holder, "effect", alone.effect("a", "earlier"))
        await orm_step(alone, store, holder, "orm", "a", "earlier")
        assert alone.rows("a", "earlier") == 2

        add_first_node(alone)

        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await store.checkpointer.transact(holder, "refused", alone.effect("b"))
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await orm_step(alone, store, holder, "refused", "b")
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            async with alone.transaction() as connection:
                await start(store.joined(connection), "joined", 1)
        assert alone.rows("b") == 0

        alone.query(printed_for_coordinator(alone.schema))
        assert await two_phases_of_each_effect(alone, store) == [1, 1, 1, 1]


async def test_opening_registers_no_node_in_an_empty_cluster(alone):
    alone.query(f"SELECT citus_remove_node('127.0.0.1', {alone.cluster.coordinator.port})")
    async with alone.open() as store:
        assert alone.query("SELECT count(*) FROM pg_dist_node") == [["0"]]
        holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
        port = alone.cluster.coordinator.port
        alone.query(f"SELECT citus_set_coordinator_host('127.0.0.1', {port})")
        add_first_node(alone)
        with pytest.raises(Misconfigured, match="open the store again"):
            await store.checkpointer.transact(holder, "refused", alone.effect("b"))
        assert alone.rows("b") == 0
