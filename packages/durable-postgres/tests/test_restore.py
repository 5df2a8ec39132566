"""A backup of an older release, restored with Postgres's own programs."""

import re
import shutil
import subprocess

import psycopg
import pytest

import durable_postgres
from durable_conformance import servers
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import _migrations
from durable_postgres._schema import printed

pytestmark = pytest.mark.slow


@pytest.fixture
def run(server):
    """Runs a program of the server's own version, and gives its exit code."""
    ((folder,),) = server.query("SELECT setting FROM pg_config WHERE name = 'BINDIR'")
    if not shutil.which("pg_restore", path=folder):
        pytest.skip("needs pg_dump and pg_restore beside the server's program")

    def run(program, *arguments):
        command = [f"{folder}/{program}", *arguments]
        return subprocess.run(command, capture_output=True, check=False).returncode

    return run


async def workflows_in(url):
    async with durable_postgres.open(url, connections=1) as store:
        return [listed.workflow for listed in await store.workflows()]


async def test_a_restore_into_an_upgraded_database_is_named_and_the_remedy_works(
    server, url, operator, monkeypatch, tmp_path, run
):
    backup = tmp_path / "0.3.dump"
    released = _migrations.migrations()[:7]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(printed().encode())
    operator.execute("SELECT workflow_add_v1('w', 'q', 'input', '1', NULL, false, '0', false)")
    assert run("pg_dump", "--format=custom", "--file", backup, url) == 0
    assert await workflows_in(url) == ["w"]

    assert run("pg_restore", "--clean", "--dbname", url, backup) == 1
    cause = "lists migrations up to 7, .* after pg_restore --clean of an older backup"
    with pytest.raises(
        SchemaMismatch, match=f"{cause}.* Restore the backup into an empty database"
    ):
        await workflows_in(url)
    with pytest.raises(psycopg.Error, match=cause):
        operator.execute(printed().encode())

    with servers.fresh_database(server) as empty:
        assert run("pg_restore", "--dbname", empty, backup) == 0
        assert await workflows_in(empty) == ["w"]


async def test_a_restore_that_leaves_only_later_functions_is_upgraded_again(
    url, operator, monkeypatch, tmp_path, run
):
    backup = tmp_path / "0.4.dump"
    released = _migrations.migrations()[:10]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(printed().encode())
    operator.execute("SELECT workflow_add_v1('w', 'q', 'input', '1', NULL, false, '0', false)")
    assert run("pg_dump", "--format=custom", "--file", backup, url) == 0
    assert await workflows_in(url) == ["w"]
    operator.execute("SELECT workflow_add_v1('later', 'q', 'input', '1', NULL, false, '0', false)")
    operator.execute("GRANT EXECUTE ON FUNCTION durable_enqueue TO PUBLIC")

    assert run("pg_restore", "--clean", "--dbname", url, backup) == 0
    assert await workflows_in(url) == ["w"]
    may_call = "SELECT has_function_privilege('public', 'durable_enqueue'::regproc, 'EXECUTE')"
    assert operator.execute(may_call).fetchone() == (False,)


async def test_emptied_tables_are_named_as_the_cause(url, operator):
    await workflows_in(url)
    tables = operator.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    operator.execute(f"TRUNCATE {', '.join(name for (name,) in tables)}")
    cause = "workflow_schema, .* is empty, as after TRUNCATE"
    for create in (True, False):
        with pytest.raises(SchemaMismatch, match=cause):
            async with durable_postgres.open(url, create=create):
                pass
    with pytest.raises(psycopg.Error, match=cause):
        operator.execute(printed().encode())


async def test_dropped_tables_are_named_as_the_cause(url, operator):
    await workflows_in(url)
    tables = operator.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    operator.execute(f"DROP TABLE {', '.join(name for (name,) in tables)} CASCADE")
    with pytest.raises(SchemaMismatch, match=r"workflow_schema, .* is missing"):
        await workflows_in(url)


async def test_a_restore_without_privileges_is_refused_until_strangers_are_shut_out(
    server, url, operator, tmp_path, run
):
    backup = tmp_path / "shop.dump"
    assert await workflows_in(url) == []
    operator.execute("SELECT durable_start('w')")
    assert run("pg_dump", "--format=custom", "--file", backup, url) == 0
    with servers.fresh_database(server) as restored:
        assert run("pg_restore", "--no-acl", "--dbname", restored, backup) == 0
        with pytest.raises(Misconfigured, match="public-functions") as refused:
            await workflows_in(restored)

        with psycopg.connect(restored, autocommit=True) as session:
            stranger = "SET ROLE pg_signal_backend"  # which has no grant in any database
            session.execute(stranger)
            assert session.execute("SELECT state FROM durable_status('w')").fetchone() == ("due",)
            assert session.execute("SELECT durable_start('theirs')").fetchone() == (True,)

            session.execute("RESET ROLE")
            session.execute(re.search("`(REVOKE.*?)`", str(refused.value))[1])
            session.execute(stranger)
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                session.execute("SELECT durable_status('w')")
        assert await workflows_in(restored) == ["theirs", "w"]
