"""A process whose log is deleted or replaced acknowledges no further write, and harms nobody's."""

import asyncio
import os
import pickle
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from durable_sqlite import SqliteDurable, _lost_log

pytestmark = pytest.mark.skipif(
    sys.platform != "linux", reason="only on Linux does the store watch the -wal file"
)

LONG = timedelta(hours=1)
LOGS = pytest.mark.parametrize("suffixes", [("-wal", "-shm"), ("-wal",), ("-shm",)], ids="".join)

WRITE = """
import asyncio, os, sys
from durable_sqlite import SqliteDurable
store = SqliteDurable.at(sys.argv[1])
asyncio.run(store.arrive("w", sys.argv[2], 1))
if sys.argv[3] == "closes":
    asyncio.run(store.aclose())
os._exit(0)
"""


def write_elsewhere(path, key, ending="closes"):
    subprocess.run([sys.executable, "-c", WRITE, path, key, ending], check=True, timeout=60)


def delete(path, suffixes):
    for suffix in suffixes:
        os.unlink(f"{path}{suffix}")


def is_refused():
    return pytest.raises(sqlite3.OperationalError, match=r"removed or replaced.*restart this")


async def stored(path):
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    async with SqliteDurable.at(path) as store:
        return list(await store.checkpointer.load("w"))


@LOGS
async def test_every_call_is_refused_and_earlier_writes_are_kept(path, durable, suffixes):
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    await durable.arrive("w", "before", 1)
    delete(path, suffixes)
    calls = [
        lambda: durable.checkpointer.load("w"),
        lambda: durable.arrive("w", "after", 1),
        lambda: durable.checkpointer.record(holder, "after", 1),
        lambda: durable.checkpointer.transact(holder, "after", lambda _: pytest.fail("it ran")),
        lambda: durable.begin(timedelta(0), LONG),
    ]
    for call in calls * 2:
        with is_refused():
            await call()
    await durable.aclose()
    assert await stored(path) == ["before"]


@LOGS
async def test_concurrent_writes_are_all_refused(path, durable, suffixes):
    await durable.arrive("w", "before", 1)
    delete(path, suffixes)
    writes = [durable.arrive("w", f"key {number}", 1) for number in range(20)]
    for outcome in await asyncio.gather(*writes, return_exceptions=True):
        assert isinstance(outcome, sqlite3.OperationalError)
    await durable.aclose()
    assert await stored(path) == ["before"]


@LOGS
async def test_a_write_during_which_the_log_goes_is_refused(path, durable, suffixes):
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    with is_refused():
        await durable.checkpointer.transact(holder, "key", lambda _: delete(path, suffixes))


@LOGS
async def test_a_log_that_is_replaced_by_its_copy_is_noticed(path, durable, suffixes):
    await durable.arrive("w", "before", 1)
    for suffix in suffixes:
        os.replace(shutil.copy(f"{path}{suffix}", f"{path}.copy"), f"{path}{suffix}")
    with is_refused():
        await durable.arrive("w", "after", 1)


@LOGS
async def test_a_call_that_waits_for_work_ends_with_the_error(path, durable, suffixes):
    waiting = asyncio.create_task(durable.begin(LONG, LONG))
    await durable.checkpointer.connection.flush()
    delete(path, suffixes)
    with is_refused() as refused:
        await waiting
    assert pickle.loads(pickle.dumps(refused.value)).durable_needs_restart is True


@pytest.mark.parametrize("has_empty_log", [False, True])
async def test_the_commits_of_a_deleted_log_are_saved_immediately(path, durable, has_empty_log):
    """Its process may be killed, or live on for days."""
    await durable.arrive("w", "before", 1)
    delete(path, ("-wal", "-shm"))
    if has_empty_log:  # as from another process that has lost the log
        path.with_name("shop.db-wal").touch()
    with is_refused():
        await durable.checkpointer.load("w")
    write_elsewhere(path, "other")
    await durable.aclose()
    assert await stored(path) == ["before", "other"]


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["is killed", "closes"])
@pytest.mark.parametrize("notices", [True, False])
async def test_a_process_that_has_read_the_files_spoils_no_later_write(
    path, durable, caplog, ending, notices
):
    await durable.arrive("w", "before", 1)
    for file in path.parent.iterdir():  # as an archive does; newer SQLite survives a read of one
        file.read_bytes()
    write_elsewhere(path, "deletes the log")
    write_elsewhere(path, "has a new log", ending)
    if notices:
        with is_refused() as refused:
            await durable.arrive("w", "after", 1)
        refused.match("read or copied the database's files")
    await durable.aclose()
    assert caplog.text.count("removed or replaced") == (0 if notices else 1)
    assert await stored(path) == ["before", "deletes the log", "has a new log"]


async def test_a_deleted_log_is_not_saved_once_another_process_has_gone_on(
    path, durable, monkeypatch
):
    """A reader holds the saving up until then."""
    monkeypatch.setattr(_lost_log, "_FOR_READERS", 60)
    await durable.arrive("w", "old", 1)
    with closing(sqlite3.connect(path, isolation_level=None)) as reader:
        reader.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM sqlite_schema").fetchall()
        for number in range(20):
            await durable.arrive(f"deleted {number}", "key", "x" * 1000)
        delete(path, ("-wal", "-shm"))
        saving = asyncio.ensure_future(durable.checkpointer.load("w"))
        await asyncio.to_thread(write_elsewhere, path, "new")
    with is_refused():
        await saving
    await durable.aclose()
    assert await stored(path) == ["old", "new"]


@pytest.mark.slow
async def test_a_refused_write_spoils_no_index_that_others_share(path, durable, child):
    """Only the log is deleted. One process notices, another is started, and then a third writes."""
    await durable.arrive("w", "before", 1)
    idle = child("hold", "held", 60)
    assert idle.stdout.readline()
    await durable.checkpointer.load("w")
    delete(path, ["-wal"])
    with is_refused():
        await durable.checkpointer.load("w")
    await durable.aclose()
    write_elsewhere(path, "restarted")
    idle.communicate('["record", "refused"]\n')
    write_elsewhere(path, "after")
    assert await stored(path) == ["before", "restarted", "after"]


APPLICATION = """
import asyncio, os, sqlite3, sys
from contextlib import suppress
from durable_sqlite import SqliteDurable
path = sys.argv[1]
store = SqliteDurable.at(path)
asyncio.run(store.arrive("w", "before", 1))
own = sqlite3.connect(path)
own.execute("SELECT * FROM sqlite_schema").fetchall()
os.unlink(path + "-wal")
os.unlink(path + "-shm")
asyncio.run(store.aclose())
print(flush=True)
if input() == "closes":
    own.close()
"""


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["closes", "exits"])
async def test_the_applications_connection_spoils_no_later_write(path, ending):
    def run_application():
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([sys.executable, "-c", APPLICATION, path], text=True, **pipes) as app:
            assert app.stdout.readline()
            write_elsewhere(path, "later")
            app.communicate(ending)

    await asyncio.to_thread(run_application)
    assert await stored(path) == ["before", "later"]


async def test_a_deleted_index_lets_no_write_overwrite_another(path, durable):
    await durable.arrive("w", "before", 1)
    delete(path, ["-shm"])
    write_elsewhere(path, "other")
    with is_refused():
        await durable.arrive("w", "after", 1)
    await durable.aclose()
    assert await stored(path) == ["before", "other"]


@LOGS
async def test_a_second_store_of_the_process_is_refused_too(path, durable, suffixes):
    """SQLite would give it the index that the first one has."""
    await durable.arrive("w", "before", 1)
    delete(path, suffixes)
    with is_refused():
        await SqliteDurable.at(path).__aenter__()


@LOGS
async def test_a_joined_write_is_refused(path, durable, suffixes):
    with closing(sqlite3.connect(path, isolation_level=None)) as own:
        own.execute("BEGIN IMMEDIATE")
        delete(path, suffixes)
        with is_refused():
            await durable.joined(own).arrive("w", "joined", 1)


@LOGS
async def test_the_step_of_an_orm_is_refused(path, durable, suffixes):
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    guest = await durable.guest()

    async def work():
        delete(path, suffixes)

    with closing(sqlite3.connect(path, isolation_level=None)) as own:
        own.execute("BEGIN IMMEDIATE")
        with is_refused():
            await guest.apply(own, holder, "key", work)


async def test_twin_a_joined_write_goes_to_a_database_that_has_replaced_the_stores(path, durable):
    """As in tests that copy a template each, and share a client."""
    template = path.with_name("template.db")
    await stored(template)
    delete(path, ["", "-wal", "-shm"])
    template.rename(path)
    with closing(sqlite3.connect(path, isolation_level=None)) as own:
        own.execute("BEGIN IMMEDIATE")
        await durable.joined(own).arrive("w", "joined", 1)
        own.execute("COMMIT")
    assert await stored(path) == ["joined"]


@pytest.mark.slow
async def test_twin_checkpoints_and_a_vacuum_of_others_replace_no_log(path, durable):
    with closing(sqlite3.connect(path, isolation_level=None)) as own:
        for statement in "PRAGMA wal_checkpoint(TRUNCATE)", "VACUUM":
            own.execute(statement)
            await durable.arrive("w", statement, 1)
    write_elsewhere(path, "other")
    await durable.arrive("w", "last", 1)
    assert len(await stored(path)) == 4


async def test_a_symbolic_link_leads_to_the_same_log(path, durable):
    link = path.with_name("link.db")
    link.symlink_to(path)
    await durable.arrive("w", "before", 1)
    write_elsewhere(link, "through the link")
    await durable.arrive("w", "after", 1)
    assert await stored(path) == ["before", "through the link", "after"]


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_database_that_cannot_come_back_needs_a_restart(path, durable, is_replaced):
    if is_replaced:
        path.rename(path.with_name("old.db"))
        path.touch()
    else:
        path.unlink()
    with pytest.raises(sqlite3.OperationalError, match="restore a backup") as refused:
        await durable.arrive("w", "after", 1)
    assert refused.value.durable_needs_restart


async def test_twin_a_folder_that_is_moved_back_works_again(tmp_path):
    folder = tmp_path / "data"
    folder.mkdir()
    async with SqliteDurable.at(folder / "shop.db") as store:
        await store.arrive("w", "before", 1)
        moved = folder.rename(tmp_path / "moved")
        with pytest.raises(sqlite3.OperationalError, match="open the store again") as refused:
            await store.arrive("w", "away", 1)
        assert not refused.value.durable_needs_restart
        moved.rename(folder)
        assert (await store.arrive("w", "away", 1)).first


@pytest.mark.slow
async def test_twin_stores_that_open_and_close_in_several_threads_lose_no_log(path):
    async def visit(number):
        for visit in range(60):
            async with SqliteDurable.at(path, synchronous="NORMAL", busy_timeout=LONG) as store:
                await store.arrive("w", f"{number} {visit}", 1)

    await asyncio.gather(*(asyncio.to_thread(asyncio.run, visit(number)) for number in range(3)))
    assert len(await stored(path)) == 180
