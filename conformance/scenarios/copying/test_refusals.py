"""The copy refuses what it cannot do, and leaves everything or nothing."""

import asyncio
import os
import re
import secrets
import signal
import sqlite3
import sys
from contextlib import closing, contextmanager

import psycopg
import pytest

import durable_core
import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.scenarios.copying.support import (
    HOUR,
    NOW,
    cli,
    copy,
    fill,
    from_each_store,
    from_redis,
    has_schema,
    has_workflows,
    paused_in,
    refusal,
    sql,
)
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_console._cli import copying as command
from durable_core import JsonCodec
from durable_flow.runtime import Worker
from durable_redis import LuaEffect

pytestmark = pytest.mark.slow


@pytest.fixture
def before_commit(monkeypatch):
    """Takes a function to call once the rows are written, in the command's thread."""

    def install(action):
        @contextmanager
        def progress(stage, _):
            if stage == "verifying the target":
                action()
            yield lambda _: None

        monkeypatch.setattr(command, "_progress_bar", progress)

    return install


async def until_announced(store):
    while not await store.roster():  # noqa: ASYNC110 - the store has no event
        await asyncio.sleep(0.01)


@from_each_store
async def test_a_source_in_use_is_refused_before_a_schema_is_created(old, new):
    await fill(old, queue="gpu")
    async with durable_core.open(old, queue="gpu") as store:
        holder = await store.checkpointer.claim("order/1", HOUR, HOUR)
        assert "'order/1' is running in the source" in await refusal(old, new)
        await store.checkpointer.release(holder)
    async with durable_core.open(old, queue="idle") as idle, Worker(idle, name="w").running({}):
        await until_announced(idle)
        assert "the worker 'w' uses the source" in await refusal(old, new)
    assert not has_schema(new)
    assert "1 workflow with 2 records" in await copy(old, new)


async def test_a_target_must_be_stopped_and_empty(old, new):
    await fill(old)
    async with durable_core.open(new) as store:
        async with Worker(store, name="w").running({}):
            await until_announced(store)
            assert "the worker 'w' uses the target" in await refusal(old, new)
        await fill(new)
        await store.checkpointer.release(await store.checkpointer.claim("order/1", HOUR, HOUR))
        assert re.search("is not empty.*'order/1'", await refusal(old, new))
        assert await paused_in(old) == []
        await store.delete("order/1")
    await copy(old, new)


async def test_a_target_of_an_older_version_is_not_migrated(old, new):
    await fill(old)
    await fill(new)
    sql(new, "DELETE FROM workflow_schema WHERE version > 11")
    assert re.search("the target .* has version 11", await refusal(old, new))
    assert sql(new, "SELECT max(version) FROM workflow_schema") == [(11,)]


async def test_wrong_arguments_create_nothing(old, new, tmp_path):
    await fill(old)
    file = str(tmp_path / "other.db")
    for arguments, cause in [
        ((old, file), "must be a Postgres store"),
        ((file, new), "other.db' does not exist"),
        (("folder:///store", new), "folder://"),
        ((new, new, "--to-option=schema=a"), "--from-option schema=NAME"),
        ((new, f" {new}"), "are the same store"),
        ((new, old), "the second argument"),
        (("", new), "the source cannot be used"),
        ((old, "shop"), "the target cannot be used"),
        ((old, new, "--to-option=layout=citus"), "copy into a plain store, and then distribute"),
        ((old, f"{new}?layout=citus"), "copy into a plain store, and then distribute"),
        ((old, new, "--to-option=layout=Citus"), "not 'Citus'"),
        ((old, f"{new}?layout=citrus"), "not 'citrus'"),
        ((old, new, "--to-option=shema=a"), "'shema'"),
        ((old, new, "--to-option=schema"), "--to-option takes NAME=VALUE"),
        ((old, new, "--to-option=schema=" + "x" * 64), "63"),
        ((old, new, "--to-option=create=false"), "has no durable tables"),
        ((old, f"{new}?options=-cdefault_transaction_read_only%3Don"), "read-only"),
    ]:
        assert cause in await refusal(*arguments)
    assert not has_schema(new)
    assert os.listdir(tmp_path) == []


async def test_a_file_without_a_store_is_left_as_it_is(new, tmp_path):
    file = tmp_path / "books.db"
    with closing(sqlite3.connect(file)) as connection:
        connection.execute("CREATE TABLE book (title)")
    before = file.read_bytes()
    assert "has no durable tables: check the path" in await refusal(str(file), new)
    assert file.read_bytes() == before


@from_each_store
async def test_an_empty_source_is_refused(old, new):
    async with durable_core.open(old):
        assert "the source has no workflows" in await refusal(old, new)
    assert not has_schema(new)


@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
async def test_a_package_that_is_too_old_is_named(old, new, backend, monkeypatch):
    await fill(old)
    monkeypatch.setattr(f"durable_{backend}.copying.ROWS_VERSION", 99)
    assert re.search(r"durable-console \S+ is too old", await refusal(old, new))
    monkeypatch.setattr(f"durable_{backend}.copying.ROWS_VERSION", 0)
    assert re.search(rf"durable-{backend} \S+ is too old.*: upgrade it", await refusal(old, new))
    assert not has_schema(new)


@pytest.mark.parametrize(
    ("old", "change", "cause"),
    [
        ("sqlite", "INSERT INTO workflow_schema VALUES (99, 1)", "upgrade durable-sqlite"),
        ("sqlite", "DELETE FROM workflow_schema WHERE version > 3", "durable_sqlite migrate"),
        (
            "sqlite",
            "UPDATE workflow_counter SET at = (strftime('%s') + 3600) * 1000000",
            "ahead of the target's",
        ),
        ("postgres", "INSERT INTO workflow_schema VALUES (99, 1)", "upgrade durable-postgres"),
        ("redis", '["SET", "{durable}:later:1", ""]', "'{durable}:later:1'"),
        ("redis", '["SET", "{durable}:q:default:later", ""]', "upgrade durable-redis"),
        ("redis", '["HSET", "{durable}:c:order/1", "later", ""]', "'order/1' has the field"),
        ("redis", r'["HSET", "{durable}:r:order/1", "\u0000later", ""]', "'order/1' has the field"),
    ],
    indirect=["old"],
)
async def test_another_version_or_clock_is_refused(old, new, change, cause, request):
    await fill(old)
    dumps.restore(request.node.callspec.params["old"], old, change)
    assert cause in await refusal(old, new)
    assert not has_schema(new)


class BytesCodec:
    def encode(self, value):
        return JsonCodec().encode(value).encode()

    def decode(self, encoded):
        return JsonCodec().decode(encoded.decode())


async def test_a_row_that_the_server_refuses_is_named(old, new):
    await fill(old)
    key = secrets.token_hex(3_000)  # too long for an index
    dumps.restore(
        "sqlite", old, f"UPDATE workflow_checkpoint SET key = '{key}' WHERE key = 'input'"
    )
    assert f"workflow 'order/1', key '{key[:200]}' cannot be copied" in await refusal(old, new)


@pytest.mark.parametrize("old", ["sqlite", "redis"], indirect=True)
async def test_a_value_that_postgres_cannot_store_is_named(old, new):
    await fill(old)
    async with durable_core.open(old, codec=BytesCodec()) as store:
        await durable_flow.runtime.start(store, "order/2", "pen")
        assert "workflow 'order/2', key 'input' cannot be copied" in await refusal(old, new)
        assert not has_workflows(new)
        await store.delete("order/2")
    await copy(old, new)


@from_each_store
async def test_half_of_a_split_store_is_refused(old, new):
    async with durable_core.open(old) as store:
        await store.checkpointer.supply("order/2", "input", 1)
    assert re.search("'order/2' .* half of a split store", await refusal(old, new))
    assert not has_workflows(new)
    await cli("wake", "order/2", "--store", old)
    await copy(old, new)


@from_redis
async def test_a_torn_step_is_refused(old, new):
    await fill(old)
    async with durable_core.open(old) as store:
        holder = await store.checkpointer.claim("order/1", HOUR, HOUR)
        effect = LuaEffect("redis.call('SET', KEYS[1], 1) error('no')", keys=[store.hash_key("a")])
        with pytest.raises(durable_core.EffectTorn):
            await store.checkpointer.transact(holder, "book", effect)
        await store.checkpointer.release(holder)
    assert "step 'book' of workflow 'order/1' is torn" in await refusal(old, new)


@from_each_store
async def test_a_write_during_the_copy_undoes_it(old, new, before_commit):
    await fill(old)
    loop = asyncio.get_running_loop()
    async with durable_core.open(old) as store:
        before_commit(
            lambda: asyncio.run_coroutine_threadsafe(store.deliver("order/1", 1), loop).result()
        )
        assert "the source has changed" in await refusal(old, new)
    assert not has_workflows(new)
    assert await paused_in(old) == []


async def test_a_target_that_changes_a_row_is_noticed(old, new):
    await fill(old)
    async with durable_core.open(new):
        sql(new, "ALTER TABLE workflow_priority ALTER ahead TYPE interval day")
    assert "the target has changed rows that it was given (priority)" in await refusal(old, new)
    assert not has_workflows(new)


@from_redis
async def test_a_workflow_that_expires_during_the_copy_is_no_change(old, new, before_commit):
    await fill(old)
    async with durable_core.open(old, retention=HOUR) as store:
        await store.finish((await store.begin(NOW, HOUR))[0], "done")
    with servers.Resp(old) as server:
        before_commit(lambda: server.call("DEL", *(f"{{durable}}:{one}:order/1" for one in "rlc")))
        assert "1 workflow with 3 records" in await copy(old, new)


async def test_a_copy_without_progress_ends(old, new, monkeypatch):
    await fill(old)
    monkeypatch.setattr("durable_console._service.copying.transfer._PATIENCE", 0.2)
    async with durable_core.open(new):
        with psycopg.connect(new) as other:
            other.execute("LOCK TABLE workflow_tag IN ROW EXCLUSIVE MODE")
            assert "has made no progress" in await refusal(old, new)


DIES_BEFORE_COMMIT = """
import os, signal
from durable_console._cli import copying, main

bar = copying._progress_bar

def dying(stage, rows):
    if stage == "verifying the source":
        os.kill(os.getpid(), signal.SIGKILL)
    return bar(stage, rows)

copying._progress_bar = dying
main()
"""


@pytest.mark.skipif(sys.platform == "win32", reason="sends a POSIX signal")
async def test_a_killed_copy_leaves_nothing_and_can_be_repeated(old, new):
    await fill(old)
    arguments = sys.executable, "-c", DIES_BEFORE_COMMIT, "copy", old, new
    process = await asyncio.create_subprocess_exec(*arguments)
    assert await process.wait() == -signal.SIGKILL
    assert not has_workflows(new)
    assert await paused_in(old) == []
    assert "1 workflow with 2 records" in await copy(old, new)


async def test_a_target_that_a_web_api_reads_gets_no_rows(old, monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    await fill(old)
    # Roles belong to the whole server, so this one needs its own.
    with or_say_so(servers.postgres(settings={"fsync": "off"})) as hosted:
        hosted.query("CREATE ROLE anon; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon")
        said = await refusal(old, hosted.url)
        assert hosted.query("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'") == [["0"]]
        hosted.query(re.search("`(ALTER DEFAULT .*?)`", said)[1])
        await copy(old, hosted.url)
        assert has_workflows(hosted.url)


async def test_a_source_that_is_refused_otherwise_is_copied(old, new, monkeypatch):
    await fill(old)
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    monkeypatch.setattr("durable_sqlite._mounts.is_mounted_alone", lambda *_: True)
    assert "Paused 1 queue" in await copy(old, new)
