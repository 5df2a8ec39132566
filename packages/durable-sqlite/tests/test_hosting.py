"""Other users, read-only files, syncing, limits, and what the doctor is told."""

import os
import sqlite3
import tempfile
from contextlib import closing, contextmanager, nullcontext
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.errors import Misconfigured, NotEncodable, SchemaMismatch
from durable_sqlite import SqliteDurable, _access, _coding, _mounts, _schema

APPLICATION, OPERATOR, GROUP = 65534, 65533, 65532
as_root = pytest.mark.skipif(
    not hasattr(os, "geteuid") or os.geteuid() != 0, reason="only root can act as two users"
)


@contextmanager
def user(number):
    os.seteuid(number)
    try:
        yield
    finally:
        os.seteuid(0)


@pytest.fixture
async def shared(durable):
    """A path in a folder of all users. `durable` imports what other users may not read."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        yield Path(folder, "shop.db")


@pytest.fixture
def read_only(monkeypatch):
    """Makes the files that are opened inside the block count as read-only."""

    @contextmanager
    def block():
        with monkeypatch.context() as patch:
            patch.setattr(_access, "may_write", lambda _: False)
            yield

    return block


async def write(path, key):
    async with SqliteDurable.at(path) as store:
        await store.arrive("w", key, 1)


def names(folder):
    return sorted(os.listdir(folder))


@as_root
@pytest.mark.parametrize("mode", [0o777, 0o555])
async def test_a_reader_leaves_nothing_that_locks_the_application_out(shared, mode):
    with user(APPLICATION):
        await write(shared, "first")
    shared.with_name("shop.db-alive").unlink()
    shared.parent.chmod(mode)
    with user(OPERATOR):
        async with SqliteDurable.at(shared) as reader:
            assert list(await reader.checkpointer.load("w")) == ["first"]
            await reader.watch("w", timedelta(milliseconds=50))
            assert _schema.missing(str(shared)) == ""
            assert names(shared.parent) == ["shop.db"]
    shared.parent.chmod(0o777)
    with user(APPLICATION):
        await write(shared, "second")


@as_root
async def test_files_beside_the_database_get_its_owner_and_mode(shared):
    shared.touch()
    shared.chmod(0o660)
    os.chown(shared, APPLICATION, GROUP)
    async with SqliteDurable.at(shared) as store:
        await store.arrive("w", "key", 1)
        found = [file.stat() for file in shared.parent.iterdir()]
    assert len(found) == 4
    rights = {(one.st_uid, one.st_gid, one.st_mode & 0o777) for one in found}
    assert rights == {(APPLICATION, GROUP, 0o660)}


async def test_a_reader_of_a_file_at_rest_sees_what_is_written_later(path, read_only):
    await write(path, "first")
    with read_only():
        reader = SqliteDurable.at(path)
        assert list(await reader.checkpointer.load("w")) == ["first"]
    await write(path, "second")
    with read_only():
        assert list(await reader.checkpointer.load("w")) == ["first", "second"]
    async with SqliteDurable.at(path) as running:
        await running.arrive("w", "third", 1)
        with read_only():
            assert len(await reader.checkpointer.load("w")) == 3
        await reader.aclose()


async def test_a_read_without_locks_is_repeated_when_a_writer_comes(path, read_only):
    await write(path, "first")
    counts = []

    def read_beside_a_writer(tx):
        counts.append(tx.execute("SELECT count(*) FROM workflow_checkpoint").fetchall()[0][0])
        with closing(sqlite3.connect(path, isolation_level=None)) as writer:
            writer.execute("DELETE FROM workflow_checkpoint WHERE key = 'first'")
        return counts[-1]

    os.utime(path, ns=(1, 1))
    with read_only():
        async with SqliteDurable.at(path) as reader:
            assert await reader.checkpointer.connection.read(read_beside_a_writer) == 0
    assert counts == [1, 0]


async def test_a_read_only_file_of_schema_version_3_is_refused(path, read_only):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:3]))
    with read_only(), pytest.raises(SchemaMismatch, match=r"migrate .* as a user who may write"):
        await SqliteDurable.at(path).prepare()


async def test_a_read_only_file_of_schema_version_4_is_read(path, read_only):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:4]))
    async with SqliteDurable.at(path, create=False) as store:
        await store.arrive("w", "input", 1)
    with read_only():
        async with SqliteDurable.at(path) as reader:
            assert [one.state for one in await reader.workflows()] == ["due"]
            assert await reader.tags_of("w") == {}
            said = " ".join(text for _, text in await reader.diagnose())
    assert "durable_sqlite migrate" in said


async def test_a_reader_refuses_a_log_that_it_would_have_to_recover(path, read_only):
    copy = path.with_name("copy.db")
    await write(copy, "key")
    copy.with_name("copy.db-wal").write_bytes(b"a log")
    with read_only(), pytest.raises(Misconfigured, match="open it once as its owner"):
        async with SqliteDurable.at(copy):
            pass
    assert "copy.db-shm" not in names(path.parent)


async def test_commits_ask_for_a_full_sync(durable):
    connection = durable.checkpointer.connection
    assert await connection.alone(lambda tx: tx.execute("PRAGMA fullfsync").fetchall()) == [(1,)]


async def test_a_value_that_sqlite_cannot_hold_is_refused(path, monkeypatch):
    monkeypatch.setattr(_coding, "_longest_row", lambda: 200_000)
    async with SqliteDurable.at(path) as store:
        await store.checkpointer.connection.alone(
            lambda tx: tx.connection.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 200_000)
        )
        with pytest.raises(NotEncodable, match="100,000 at most"):
            await store.arrive("w", "large", "\N{EURO SIGN}" * 70_000)
        assert (await store.arrive("w" * 1_000, "k" * 1_000, "x" * 99_998)).first


@pytest.mark.parametrize(
    ("version", "verdict"),
    [
        ((3, 40, 1), "warning"),
        ((3, 44, 6), "good"),
        ((3, 45, 0), "warning"),
        ((3, 50, 7), "good"),
        ((3, 51, 2), "warning"),
        ((3, 51, 3), "good"),
    ],
)
async def test_diagnosis_names_the_wal_reset_bug(durable, monkeypatch, version, verdict):
    monkeypatch.setattr(sqlite3, "sqlite_version_info", version)
    assert [said for said, text in await durable.diagnose() if "WAL-reset" in text] == [verdict]


@pytest.mark.parametrize(
    ("mounts", "verdict", "words"),
    [
        ("", "unknown", "network drive"),
        ("1 0 0:1 / / rw - tmpfs none rw", "bad", "lost at a reboot"),
        ("1 0 0:1 / / rw - overlay none rw", "warning", "volume"),
        ("1 0 0:1 / / rw - ext4 none rw", "good", "ext4"),
    ],
)
async def test_diagnosis_judges_the_file_system(durable, monkeypatch, mounts, verdict, words):
    monkeypatch.setattr(_mounts, "mounts", lambda: mounts)
    assert [said for said, text in await durable.diagnose() if words in text] == [verdict]


@pytest.mark.skipif(os.name != "posix", reason="Windows has no table of mounts")
@pytest.mark.parametrize("is_alone", [True, False], ids=["file", "twin-folder"])
async def test_an_accepted_file_mount_is_named_once(path, monkeypatch, caplog, is_alone):
    monkeypatch.setenv("DURABLE_ACCEPT", "file-mount" if is_alone else "")
    point = str(path if is_alone else path.parent).replace(" ", r"\040")
    monkeypatch.setattr(_mounts, "mounts", lambda: f"1 0 0:1 / {point} rw - ext4 none rw")
    async with SqliteDurable.at(path) as store:
        await store.arrive("w", "key", 1)
        verdicts = [said for said, text in await store.diagnose() if "mount the folder" in text]
    assert verdicts == (["bad"] if is_alone else [])
    assert caplog.text.count("mount the folder") == is_alone


@pytest.mark.parametrize("may_write", [True, False], ids=["writable", "twin-read-only"])
async def test_a_file_that_is_mounted_alone_is_refused_if_it_can_get_data(
    path, monkeypatch, may_write
):
    async with SqliteDurable.at(path) as store:
        await store.arrive("w", "key", 1)
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    monkeypatch.setattr(_mounts, "is_mounted_alone", lambda *_: True)
    monkeypatch.setattr(_access, "may_write", lambda _: may_write)
    refusal = pytest.raises(Misconfigured, match=r"mount the folder.*DURABLE_ACCEPT=file-mount")
    with refusal if may_write else nullcontext():
        async with SqliteDurable.at(path) as store:
            assert await store.checkpointer.load("w") == {"key": 1}


@pytest.fixture
def all_in_memory(monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    monkeypatch.setattr(_mounts, "mounts", lambda: "1 0 0:1 / / rw - tmpfs none rw")


@pytest.mark.skipif(os.name != "posix", reason="Windows has no table of mounts")
@pytest.mark.usefixtures("all_in_memory")
class TestAFileInMemory:
    async def test_twin_it_opens_in_the_temporary_folder(self):
        with tempfile.TemporaryDirectory() as folder:
            async with SqliteDurable.at(Path(folder, "trial.db")) as store:
                assert (await store.arrive("w", "key", 1)).first

    async def test_elsewhere_it_is_refused_until_that_is_accepted(self, path, monkeypatch):
        monkeypatch.setattr(_mounts, "_is_temporary", lambda _: False)
        with pytest.raises(Misconfigured, match=r"lost at a reboot.*DURABLE_ACCEPT=volatile-file"):
            async with SqliteDurable.at(path):
                pass
        assert not path.exists()

        monkeypatch.setenv("DURABLE_ACCEPT", "volatile-file")
        async with SqliteDurable.at(path) as store:
            assert (await store.arrive("w", "key", 1)).first

    @pytest.mark.parametrize("folder", ["/run/shop", "/dev/shm", "/tmpfs"])
    def test_tmpdir_makes_a_folder_temporary(self, monkeypatch, folder):
        for name in "TMPDIR", "TEMP", "TMP":
            monkeypatch.setenv(name, "")
        file = os.path.realpath(f"{folder}/shop.db")
        with pytest.raises(Misconfigured, match="volatile-file"):
            _mounts.PlaceCheck().run(file, may_write=True)
        _mounts.PlaceCheck().run(file, may_write=False)
        monkeypatch.setenv("TMPDIR", folder)
        _mounts.PlaceCheck().run(file, may_write=True)
