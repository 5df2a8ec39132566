"""The schema: numbered files, applied once, printable, and safe to copy."""

import asyncio
import re
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.errors import SchemaMismatch
from durable_core.keys import inbox_key
from durable_sqlite import SqliteDurable, _schema, open
from durable_sqlite._effect import Guard

NOW = timedelta(0)


def names(path: Path) -> list[str]:
    connection = sqlite3.connect(path)
    rows = connection.execute(
        "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY name"
    ).fetchall()
    connection.close()
    return [row[0] for row in rows]


def run(*arguments: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [sys.executable, "-m", "durable_sqlite", *arguments], capture_output=True, text=True
    )


async def made_elsewhere(path: Path) -> None:
    async with SqliteDurable.at(path, create=False) as own:
        assert (await own.arrive("w", "k", 1)).first


async def made(path: Path) -> None:
    async with SqliteDurable.at(path):
        pass


@pytest.mark.slow
def test_schema_is_printed_as_it_is_applied(path: Path, tmp_path: Path) -> None:
    """`python -m durable_sqlite schema` prints what the store applies: a file that is made with it
    is taken as it is.
    """
    printed = subprocess.run(
        [sys.executable, "-m", "durable_sqlite", "schema"],
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    by_hand = tmp_path / "by hand.db"
    connection = sqlite3.connect(by_hand)
    connection.executescript(printed)
    connection.close()
    asyncio.run(made(path))
    assert names(by_hand) == names(path)
    asyncio.run(made_elsewhere(by_hand))
    wrong = run()
    assert (wrong.returncode, wrong.stdout) == (2, "")
    assert "usage" in wrong.stderr


FOLLOWING = _schema.VERSION + 1
NEXT = """
CREATE TABLE workflow_note (id INTEGER PRIMARY KEY) STRICT;
INSERT INTO workflow_schema (version, oldest) VALUES ({version}, {oldest});
"""


def next_release(monkeypatch: pytest.MonkeyPatch, oldest: int) -> None:
    """Turns this code into that of a next version, which `oldest` can still work with."""
    scripts = (*_schema.migrations(), NEXT.format(version=FOLLOWING, oldest=oldest))
    monkeypatch.setattr(_schema, "VERSION", FOLLOWING)
    monkeypatch.setattr(_schema, "USABLE", oldest)
    monkeypatch.setattr(_schema, "migrations", lambda: scripts)


async def test_two_releases_work_on_one_file(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A deploy that goes on for a while: the next release migrates, and processes of this one go
    on, and start.
    """
    async with SqliteDurable.at(path) as old:
        await old.arrive("w", "before", 1)
        with monkeypatch.context() as patch:
            next_release(patch, oldest=1)
            async with SqliteDurable.at(path) as new:
                assert (await new.arrive("w", "new", 1)).first
        assert (await old.arrive("w", "old", 1)).first
    for create in (True, False):
        async with SqliteDurable.at(path, create=create) as old:
            assert list(await old.checkpointer.load("w")) == ["before", "new", "old"]


async def test_a_release_that_needs_its_schema(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where this release could not work with the next schema, it says which version is needed; the
    next one refuses an old file that it may not change.
    """
    await made(path)
    with monkeypatch.context() as patch:
        next_release(patch, oldest=FOLLOWING)
        with pytest.raises(SchemaMismatch, match=f"needs at least {FOLLOWING}"):
            await made_elsewhere(path)
        await made(path)
    with pytest.raises(
        SchemaMismatch, match=f"needs a durable-sqlite that knows version {FOLLOWING}"
    ):
        await made(path)


def test_schema_prints_what_a_file_lacks(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What is printed can be applied to the file as it is: by hand, once."""
    asyncio.run(made(path))
    assert run("schema", str(path)).stdout.strip() == ""
    next_release(monkeypatch, oldest=1)
    lacking = _schema.missing(str(path))
    assert "workflow_note" in lacking
    assert "workflow_claim" not in lacking
    connection = sqlite3.connect(path)
    connection.executescript(lacking)
    connection.close()
    assert _schema.missing(str(path)) == ""
    asyncio.run(made_elsewhere(path))


def test_schema_numbers_are_explicit(path: Path) -> None:
    """The order of records is a declared key, which SQLite promises to keep; the files are
    numbered as the code says.
    """
    assert len(_schema.migrations()) == _schema.VERSION
    assert "UNIQUE (workflow, key)" in _schema.migrations()[0]


@pytest.mark.slow
async def test_schema_is_applied_once_by_whoever_comes_first(
    path: Path, child: Callable[..., subprocess.Popen[str]]
) -> None:
    """Four processes open an empty file at the same moment, and all succeed with one
    schema; then again on the full one.
    """
    for round_ in range(2):
        processes = [child("prepare") for _ in range(4)]
        for process in processes:
            assert process.stdout
            assert process.stdout.readline() == "ready\n"
        for process in processes:
            assert process.stdin
            process.stdin.write("\n")
            process.stdin.flush()
        for process in processes:
            assert process.stdout
            assert process.stdout.readline() == f"{round_}\n"
            assert process.wait(30) == 0
        connection = sqlite3.connect(path)
        assert connection.execute("SELECT version FROM workflow_schema").fetchall() == [
            (version + 1,) for version in range(_schema.VERSION)
        ]
        connection.close()
        async with SqliteDurable.at(path) as durable:
            assert (await durable.checkpointer.supply("w", f"k{round_}", 1)).first


async def test_schema_of_stores_that_open_at_once_in_one_process(path: Path) -> None:
    """The same among eight stores of one process."""
    stores = [SqliteDurable.at(path) for _ in range(8)]
    async with asyncio.TaskGroup() as group:
        for number, store in enumerate(stores):
            group.create_task(store.arrive("w", f"k{number}", 1))
    assert len(await stores[0].checkpointer.load("w")) == 8
    for store in stores:
        await store.aclose()


async def test_schema_leaves_the_application_s_own_alone(path: Path) -> None:
    """The store lives beside other tables, and does not use PRAGMA user_version or
    application_id.
    """
    connection = sqlite3.connect(path)
    connection.executescript(
        "PRAGMA user_version = 41; PRAGMA application_id = 7; CREATE TABLE shop_order (id INTEGER "
        "PRIMARY KEY)"
    )
    connection.close()
    async with SqliteDurable.at(path) as durable:
        await durable.arrive("w", "k", 1)
    connection = sqlite3.connect(path)
    assert connection.execute("PRAGMA user_version").fetchone() == (41,)
    assert connection.execute("PRAGMA application_id").fetchone() == (7,)
    assert connection.execute("SELECT count(*) FROM shop_order").fetchone() == (0,)
    connection.close()


async def test_order_survives_vacuum_and_copies(
    durable: SqliteDurable, path: Path, tmp_path: Path
) -> None:
    """After discards, VACUUM, VACUUM INTO and a dump, records stand as they stood, and a
    new entry sorts after all.
    """
    checkpointer = durable.checkpointer
    for number in range(50):
        for name in ("w", "v", "u"):
            await checkpointer.supply(name, f"k{number * 7 % 50}", number)
        await checkpointer.append("w", number)
    await checkpointer.discard("v")
    before = await checkpointer.history("w")
    maintenance = sqlite3.connect(path, isolation_level=None)
    maintenance.execute("VACUUM")
    assert await checkpointer.history("w") == before
    maintenance.execute("VACUUM INTO ?", (str(tmp_path / "copy.db"),))
    dump = "\n".join(maintenance.iterdump())
    maintenance.close()
    restored = sqlite3.connect(tmp_path / "dump.db")
    restored.executescript(dump)
    restored.close()
    for name in ("shop.db", "copy.db", "dump.db"):
        async with SqliteDurable.at(tmp_path / name) as store:
            after = await store.checkpointer.history("w")
            assert list(after.items()) == list(before.items())
            assert (await store.checkpointer.append("w", "new")).key == inbox_key(51)
            assert list(await store.checkpointer.load("w"))[-1] == inbox_key(51)
            assert await store.checkpointer.load("v") == {}


@pytest.mark.parametrize("table", re.findall(r"CREATE TABLE (\w+)", "".join(_schema.migrations())))
def test_effects_may_not_write_to_any_table_of_the_schema(table):
    guard = Guard()
    guard.effect = True
    assert guard(sqlite3.SQLITE_DELETE, table, None, "main", None) == sqlite3.SQLITE_DENY


@pytest.mark.parametrize("create", [True, False])
@pytest.mark.parametrize("table", ["workflow_schema", "workflow_counter"])
async def test_an_emptied_table_is_named_as_the_cause(tmp_path, table, create):
    path = tmp_path / "emptied.db"
    connection = sqlite3.connect(path)
    connection.executescript(f"{_schema.missing(None)} DELETE FROM {table};")
    connection.close()
    with pytest.raises(SchemaMismatch, match=f"the table {table} of .* is empty"):
        async with open(f"sqlite:///{path}", create=create):
            pass
