"""Follows the page "Scaling Postgres" on a Citus cluster."""

import os
import re
import shutil
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest

import durable_postgres
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, answer, result, start
from durable_postgres._schema import printed

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("psql"), reason="needs psql and pg_dump"),
]

PAGE = (Path(__file__).parents[3] / "docs/reference/citus.md").read_text("utf-8")
BLOCK = re.compile(r"```(\w+)\n(.*?)```", re.DOTALL)
SECTIONS = {
    text.partition("\n")[0]: BLOCK.findall(text) for text in re.split(r"^## ", PAGE, flags=re.M)
}
MINUTE = timedelta(minutes=1)


class Reader:
    """Runs the blocks of a section. `names` has what their Python defines."""

    def __init__(self, server):
        self.server = server
        self.old_url = ""
        self.names = {}

    def follow(self, heading):
        """Returns what the commands print."""
        output = ""
        for language, code in SECTIONS[heading]:
            if language == "python":
                exec(code, self.names)
            elif language == "sql":
                self.server.query(code)
            else:
                output += self._shell(code)
        return output

    def _shell(self, code):
        code = code.replace("postgresql://localhost/shop", self.server.url)
        code = code.replace("-d shop", f"-d {self.server.url}")
        code = code.replace("-d old_shop", f"-d {self.old_url}")
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        command = ["bash", "-e", "-o", "pipefail", "-c", code]
        env = {**os.environ, "PATH": path}
        ended = subprocess.run(command, capture_output=True, text=True, env=env)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout


@pytest.fixture(scope="module")
def cluster():
    settings = {"citus.recover_2pc_interval": "-1"}
    with or_say_so(servers.citus(settings=settings)) as given:
        given.coordinator.query("CREATE ROLE app LOGIN")
        yield given


@pytest.fixture
def reader(cluster):
    cluster.coordinator.query("CREATE TABLE invoices (workflow varchar(80) PRIMARY KEY)")
    yield Reader(cluster.coordinator)
    cluster.coordinator.query("DROP TABLE IF EXISTS orders, invoices, customers")
    cluster.coordinator.query("DROP SCHEMA IF EXISTS workflows CASCADE")


def as_app(url):
    return url.replace("postgres@", "app@")


async def ordered(store, order, workflow):
    await start(store, workflow, "piano")
    await Worker(store).settle({"order": order})
    return await result(store, workflow, str)


def test_every_section_with_a_block_is_followed():
    followed = re.findall(r'\.follow\("([^"]+)"\)', Path(__file__).read_text("utf-8"))
    assert {heading for heading, blocks in SECTIONS.items() if blocks} == set(followed)


def test_partitions(reader):
    reader.follow("When one server is enough")
    parts = "SELECT count(*) FROM pg_partition_tree('workflows.workflow_checkpoint') WHERE isleaf"
    assert reader.server.query(parts) == [["16"]]


async def test_a_new_store(reader):
    reader.follow("Create the Citus layout")
    reader.follow("Co-locate your tables")
    reader.follow("Roles and grants")
    diagnosis = reader.follow("Two-phase commits")
    assert "not co-located with the workflows (customers)" in " ".join(diagnosis.split())
    assert "two-phase commits" in " ".join(diagnosis.split())

    async def everywhere(cursor):
        await cursor.execute("INSERT INTO orders SELECT 'x' || n, '' FROM generate_series(1, 9) n")

    async with reader.names["open_store"](as_app(reader.server.url)) as store:
        assert await ordered(store, reader.names["order"], "order/1") == Finished("piano")
        assert (await store.counts())["finished"] == 1
        async with await psycopg.AsyncConnection.connect(as_app(reader.server.url)) as connection:
            counts = await connection.execute("TABLE workflows.workflow_counts")
            assert await counts.fetchall() == [("finished", 1)]
        holder = await store.checkpointer.claim("far", MINUTE, MINUTE)
        with pytest.raises(Misconfigured, match="single_node=True"):
            await store.checkpointer.transact(holder, "far", everywhere)
    assert reader.server.query("TABLE orders") == [["order/1", "piano"]]

    for beside in ("default", "workflows.workflow_checkpoint"):
        with pytest.raises(servers.QueryError, match="cannot colocate tables"):
            reader.server.query(f"""
                CREATE TABLE plain (id text);
                SELECT create_distributed_table('plain', 'id', colocate_with => '{beside}')
            """)


async def test_an_undistributed_store(reader):
    url = reader.server.url
    reader.server.query(printed("workflows"))

    async def transact(workflow):
        async with durable_postgres.open(url, schema="workflows", create=False) as store:
            holder = await store.checkpointer.claim(workflow, MINUTE, MINUTE)
            return await store.checkpointer.transact(holder, "effect", one)

    async def one(cursor):
        return 1

    with pytest.raises(Misconfigured, match="--on-coordinator"):
        await transact("before")
    reader.follow("An undistributed store on a coordinator")
    assert await transact("after") == 1


async def test_a_store_moves_from_another_server_with_workflows_in_flight(reader):
    packed = []

    async def pack(name) -> None:
        packed.append(name)

    async def parcel(run):
        await run.step("pack", pack, run.workflow)
        return await run.awaiting("address", str)

    waiting, due = [f"parcel/{number}" for number in range(8)], "parcel/due"
    with servers.postgres() as old:
        async with durable_postgres.open(old.url, schema="workflows") as store:
            for name in waiting:
                await start(store, name)
            await Worker(store).settle({"parcel": parcel})
            await start(store, due)
            await answer(store, waiting[0], "address", "here")
        reader.old_url = old.url
        reader.follow("Move an existing store to Citus")
    reader.follow("Co-locate your tables")
    reader.follow("Roles and grants")

    url = as_app(reader.server.url)
    async with durable_postgres.open(url, schema="workflows", layout="citus") as store:
        await Worker(store).settle({"parcel": parcel})
        for name in (*waiting[1:], due):
            await answer(store, name, "address", "here")
        await Worker(store).settle({"parcel": parcel})
        for name in (*waiting, due):
            assert await result(store, name, str) == Finished("here")
        assert await ordered(store, reader.names["order"], "order/1") == Finished("piano")
    assert sorted(packed) == [*waiting, due]
