"""An existing store moves into the Citus layout, with workflows in flight."""

import asyncio
import os
import subprocess
import sys
from collections import Counter
from datetime import timedelta

import psycopg
import pytest

from conformance.compatibility.releases import RELEASES
from conformance.compatibility.rolling_worker import ROUNDS
from conformance.compatibility.test_rolling_deploy import (
    EFFECTS_OF_A_ROUND,
    play_round,
    worker,
    workers_of,
)
from conformance.settings.citus.shop import MINUTE, NOW, begun, working
from durable_core import Finished
from durable_core.errors import SchemaMismatch
from durable_flow.runtime import result, start
from durable_postgres._schema import printed

pytestmark = pytest.mark.slow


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

    async with empty.open(lease=timedelta(seconds=1)) as before:
        async with working(before, {"order": order}):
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
        async with working(store, {"order": order}):
            for name in names:
                await store.arrive(name, "answer", "yes")
            for name in names:
                assert await result(store, name, str, wait=MINUTE) == Finished("yes")
    assert [empty.rows(name) for name in names] == [1] * len(names)


FORMAT_2 = [release for release in RELEASES.values() if release.format == 2]

# The release starts the workflows too, so that this code has never opened the schema.
FIRST_ROUND = """
import asyncio, sys
import durable_core

async def main(url, *workflows):
    async with durable_core.open(url) as store:
        for workflow in workflows:
            await durable_core.start(store, workflow)
            await store.deliver(workflow, 0)
        for workflow in workflows:
            while f"ended:part/{workflow}/0" not in await store.checkpointer.load(workflow):
                await asyncio.sleep(0.05)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.parametrize("release", FORMAT_2, ids=lambda release: release.commit)
async def test_the_store_of_a_release_is_upgraded_and_moved_at_once(empty, release, tmp_path):
    old = release.unpack(tmp_path / "release").environment()
    empty.query(f"CREATE SCHEMA {empty.schema}")
    url = f"{empty.cluster.url}?options=-csearch_path%3D{empty.schema}"
    workflows = [f"order/{number}" for number in range(6)]
    first_round = [sys.executable, "-c", FIRST_ROUND, url, *workflows]
    async with worker("postgres", url, "old", tmp_path, old):
        await asyncio.to_thread(subprocess.run, first_round, env=old, check=True)

    command = [sys.executable, "-m", "durable_postgres", "schema", empty.schema, "--layout=citus"]
    script = await asyncio.to_thread(subprocess.check_output, command, text=True)
    empty.query(script)
    empty.query(script)  # it changes nothing the second time

    commits_before = empty.two_phase_commits()
    async with (
        empty.open(create=False) as store,
        worker("postgres", url, "new", tmp_path, os.environ),
    ):
        for number in range(1, ROUNDS):
            await play_round(store, workflows, number)
        for workflow in workflows:
            names = await workers_of(store, workflow)
            assert names == ["old"] * EFFECTS_OF_A_ROUND + ["new"] * EFFECTS_OF_A_ROUND * (
                ROUNDS - 1
            )
    assert set(Counter((tmp_path / "effects").read_text().splitlines()).values()) == {1}
    assert empty.two_phase_commits() == commits_before
