"""The schema: applied once, verified without DDL, printed, under any name, partitioned."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

import durable_postgres
from durable_core.contract import Start
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import PostgresDurable, _migrations, _schema
from durable_postgres._migrations import migrations
from durable_postgres._schema import printed

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
MakePool = Callable[..., AbstractAsyncContextManager[Pool]]
NOW = timedelta(0)
LONG = timedelta(hours=1)

PREPARE = """
import asyncio, sys, durable_postgres
async def main():
    sys.stdin.readline()
    for schema in sys.argv[2:]:
        async with durable_postgres.open(sys.argv[1], schema=schema, connections=1) as durable:
            await durable.arrive("w", "input", 1)
asyncio.run(main())
"""


async def opened(durable: PostgresDurable) -> None:
    """Open a store, and close it."""
    async with durable:
        pass


async def used(durable: PostgresDurable) -> None:
    """One short life of a workflow."""
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, LONG)
    assert dict(turn.records or {}) == {"input": 1}

    async def effect(_: object) -> object:
        return 2

    await durable.checkpointer.transact(turn.holder, "t", effect)
    await durable.finish(turn, "done")
    assert list(await durable.checkpointer.load("w")) == ["input", "t", "outcome:"]


@pytest.mark.slow
def test_prepare_processes_at_the_same_moment(
    url: str, operator: psycopg.Connection[TupleRow]
) -> None:
    """Four processes set up the same empty schemas at once: all succeed, and each is there
    once.
    """
    schemas = [f"s{number}" for number in range(2)]
    command = [sys.executable, "-c", PREPARE, url, *schemas]
    processes = [subprocess.Popen(command, stdin=subprocess.PIPE, text=True) for _ in range(4)]
    for process in processes:
        assert process.stdin is not None
        process.stdin.write("go\n")
        process.stdin.flush()
    assert [process.wait(60) for process in processes] == [0] * 4
    for process in processes:
        process.communicate()
    for name in schemas:
        versions = operator.execute(
            f"SELECT version FROM {name}.workflow_schema ORDER BY version".encode()
        ).fetchall()
        assert [row[0] for row in versions] == [number for number, _, _ in migrations()]


@pytest.mark.slow
@pytest.mark.parametrize("name", ['we\'ird "name" 100% {schema} @lock@', "Größe", "select"])
async def test_prepare_in_a_schema_of_any_name(pool: Pool, name: str) -> None:
    """Whatever a schema may be called, its store works, and another search path does not matter."""
    async with PostgresDurable.on(pool, schema=name) as durable:
        await used(durable)


@pytest.mark.slow
async def test_prepare_follows_the_search_path(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow]
) -> None:
    """Without a name the tables are where the search path says; a name that is given wins over
    it.
    """
    operator.execute("CREATE SCHEMA app")
    async with make_pool(2, options="-c search_path=app,public") as pool:
        async with PostgresDurable.on(pool) as durable:
            await used(durable)
        async with PostgresDurable.on(pool, schema="named") as durable:
            await used(durable)
    assert operator.execute("SELECT count(*) FROM app.workflow_checkpoint").fetchone() == (3,)
    assert operator.execute("SELECT count(*) FROM named.workflow_checkpoint").fetchone() == (3,)
    assert operator.execute("SELECT to_regclass('public.workflow_checkpoint')").fetchone() == (
        None,
    )


async def test_prepare_without_a_schema_to_go_to(make_pool: MakePool) -> None:
    """A search path that names nothing is refused with the way out."""
    async with make_pool(1, options="-c search_path=nowhere") as pool:
        with pytest.raises(SchemaMismatch, match="schema="):
            await opened(PostgresDurable.on(pool))


@pytest.mark.slow
async def test_printed_schema_is_what_prepare_makes(
    pool: Pool, operator: psycopg.Connection[TupleRow], url: str
) -> None:
    """`python -m durable_postgres schema NAME`, run by who may create, is a schema that a role
    without CREATE can use.
    """
    command = [sys.executable, "-m", "durable_postgres", "schema", "app"]
    text = (
        await asyncio.to_thread(subprocess.run, command, check=True, capture_output=True, text=True)
    ).stdout
    assert text.strip() == printed("app").strip()
    operator.execute(text.encode())
    operator.execute("CREATE ROLE worker LOGIN")
    try:
        async with open_as(url, "worker", "app") as durable:
            with pytest.raises(SchemaMismatch, match="grant USAGE"):
                await durable.prepare()
            operator.execute("GRANT USAGE ON SCHEMA app TO worker")
            with pytest.raises(SchemaMismatch, match="grant SELECT on its tables"):
                await durable.prepare()
            operator.execute("GRANT SELECT ON ALL TABLES IN SCHEMA app TO worker")
            with pytest.raises(SchemaMismatch, match=r"workflow_begin_v1[\w, ]*: grant EXECUTE"):
                await durable.prepare()
            operator.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA app TO worker")
            await durable.prepare()
            await used(durable)
            assert [listed.state for listed in await durable.workflows()] == ["finished"]
            # the role itself may change nothing
            async with durable.checkpointer.pool.connection() as connection:
                for table in ("workflow_checkpoint", "workflow_claim", "workflow_queue"):
                    with pytest.raises(psycopg.errors.InsufficientPrivilege):
                        await connection.execute(f"DELETE FROM app.{table}".encode())
                    await connection.rollback()
    finally:
        operator.execute("DROP OWNED BY worker")
        operator.execute("DROP ROLE worker")


class open_as:
    """A store that verifies only, as another role."""

    def __init__(self, url: str, role: str, schema: str) -> None:
        self.pool: Pool = AsyncConnectionPool(
            url, min_size=1, max_size=2, open=False, kwargs={"user": role}
        )
        self.durable = PostgresDurable.on(self.pool, schema=schema, create=False)

    async def __aenter__(self) -> PostgresDurable:
        await self.pool.open()
        return self.durable

    async def __aexit__(self, *_: object) -> None:
        await self.durable.aclose()
        await self.pool.close()


@pytest.mark.slow
async def test_verify_only_fails_closed(pool: Pool, operator: psycopg.Connection[TupleRow]) -> None:
    """Without the schema, with an older, a newer or an incomplete one a store that only verifies
    says so, and creates nothing.
    """
    store = PostgresDurable.on(pool, schema="app", create=False)
    with pytest.raises(SchemaMismatch, match="no durable tables"):
        await opened(store)
    assert operator.execute("SELECT to_regnamespace('app')").fetchone() == (None,)
    await opened(PostgresDurable.on(pool, schema="app"))
    await opened(store)
    operator.execute("DROP FUNCTION app.workflow_begin_v1")
    with pytest.raises(SchemaMismatch, match="workflow_begin_v1: it is missing"):
        await opened(store)
    operator.execute("DELETE FROM app.workflow_schema WHERE version > 1")
    with pytest.raises(
        SchemaMismatch, match=f"version 1 of the schema, and this code needs {migrations()[-1][0]}"
    ):
        await opened(store)
    operator.execute("INSERT INTO app.workflow_schema VALUES (999, 999)")
    for one in (store, PostgresDurable.on(pool, schema="app")):
        with pytest.raises(SchemaMismatch, match="999"):
            await opened(one)


NEXT = """
CREATE FUNCTION @schema@.workflow_next_v1() RETURNS integer LANGUAGE sql AS 'SELECT 1';
ALTER TABLE @schema@.workflow_checkpoint ADD COLUMN next text;
"""


def following(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    """The next release, with one migration more."""
    known = migrations()
    monkeypatch.setattr(
        _migrations, "migrations", lambda: [*known, (known[-1][0] + 1, "next.sql", text)]
    )


@pytest.mark.slow
@pytest.mark.parametrize("by_hand", [False, True])
async def test_rolling_deploy(
    make_pool: MakePool,
    operator: psycopg.Connection[TupleRow],
    monkeypatch: pytest.MonkeyPatch,
    by_hand: bool,
) -> None:
    """Once the next release has migrated, by itself or by hand, the old one goes on, and new
    processes of it start.
    """
    async with make_pool(2) as pool, PostgresDurable.on(pool) as old:
        await old.checkpointer.supply("v", "input", 1)
        with monkeypatch.context() as release:
            following(release, NEXT)
            if by_hand:
                operator.execute(printed("public").encode())
                operator.execute(printed("public").encode())  # what is there is left alone
            async with PostgresDurable.on(pool, create=not by_hand) as new:
                assert await new.checkpointer.load("v") == {"input": 1}
        await old.checkpointer.append("v", "m")
        async with PostgresDurable.on(pool) as another:
            await used(another)
    assert operator.execute("SELECT workflow_next_v1()").fetchone() == (1,)


@pytest.mark.slow
async def test_rolling_deploy_over_a_change_that_breaks(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A migration that the code before it cannot work with says so, and that code does not start
    any more.
    """
    with monkeypatch.context() as release:
        oldest = f"ALTER COLUMN oldest SET DEFAULT {migrations()[-1][0] + 1}"
        following(release, f"ALTER TABLE @schema@.workflow_schema {oldest};")
        await opened(PostgresDurable.on(pool))
    with pytest.raises(SchemaMismatch, match=f"this code knows {migrations()[-1][0]}: upgrade"):
        await opened(PostgresDurable.on(pool))


@pytest.mark.slow
async def test_an_upgrade_keeps_owner_grants_and_partitions_and_waits_for_nobody(
    pool: Pool, operator: psycopg.Connection[TupleRow], url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A superuser upgrades the released schema of another role, beside an open transaction."""
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: migrations()[:2])
        released = printed("app", partitions=2)
    operator.execute(
        "CREATE ROLE owns; CREATE ROLE uses LOGIN; CREATE SCHEMA app AUTHORIZATION owns"
    )
    try:
        operator.execute(f"SET ROLE owns; {released}; RESET ROLE".encode())
        operator.execute(
            "GRANT USAGE ON SCHEMA app TO uses; GRANT SELECT ON ALL TABLES IN SCHEMA app TO uses; "
            "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA app TO uses"
        )
        with psycopg.connect(url) as joined:
            joined.execute(
                "SELECT app.workflow_add_v1('v', 'q', 'input', '1', NULL, false, '0', false) "
                "FROM (SELECT count(*) FROM app.workflow_overview) AS read"
            )
            await opened(PostgresDurable.on(pool, schema="app"))
        async with open_as(url, "uses", "app") as durable:
            await durable.prepare()
            await used(durable)
            await durable.start_many([Start("tagged", tags={"a": "b"})])
            assert await durable.tags_of("tagged") == {"a": "b"}
        owners = operator.execute(
            "SELECT proowner::regrole::text FROM pg_proc WHERE pronamespace = 'app'::regnamespace "
            "UNION SELECT relowner::regrole::text FROM pg_class "
            "WHERE relnamespace = 'app'::regnamespace"
        )
        assert owners.fetchall() == [("owns",)]
        assert operator.execute("SELECT count(*) FROM app.workflow_tag_1").fetchone() is not None
        public = (
            "SELECT has_function_privilege('public', 'app.workflow_start_v1'::regproc, 'EXECUTE')"
        )
        assert operator.execute(public).fetchone() == (False,)
    finally:
        operator.execute("DROP OWNED BY owns, uses CASCADE; DROP ROLE owns, uses")


@pytest.mark.slow
async def test_migrating_waits_for_nobody_long(
    pool: Pool, operator: psycopg.Connection[TupleRow], url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """While a transaction holds the tables a migration gives way again and again, and says in the
    end what is in its way.
    """
    async with PostgresDurable.on(pool) as old:
        monkeypatch.setattr(
            _migrations, "_MIGRATION", _migrations._MIGRATION.replace("3s", "100ms")
        )
        monkeypatch.setattr(_schema, "PATIENCE", 0.0)
        following(monkeypatch, NEXT)
        with psycopg.connect(url) as reader:
            reader.execute("SELECT * FROM workflow_checkpoint")
            with pytest.raises(SchemaMismatch, match="a transaction that is open holds its tables"):
                await opened(PostgresDurable.on(pool))
            assert (await old.arrive("w", "input", 1)).first
        await opened(PostgresDurable.on(pool))


@pytest.mark.slow
async def test_a_schema_that_was_renamed(
    pool: Pool, operator: psycopg.Connection[TupleRow]
) -> None:
    """Its functions still look for the old name: the store says so when it is opened."""
    async with PostgresDurable.on(pool, schema="app"):
        operator.execute("ALTER SCHEMA app RENAME TO other")
    with pytest.raises(SchemaMismatch, match="made for a schema of another name") as refused:
        await opened(PostgresDurable.on(pool, schema="other"))
    assert str(refused.value).count("another name") == 1


async def test_tables_of_somebody_else(pool: Pool, operator: psycopg.Connection[TupleRow]) -> None:
    """Where an application has a table of the same name the store says so, and leaves it alone."""
    operator.execute("CREATE TABLE workflow_checkpoint (id integer)")
    with pytest.raises(SchemaMismatch, match="not durable's"):
        await opened(PostgresDurable.on(pool))
    assert operator.execute("SELECT to_regclass('workflow_schema')").fetchone() == (None,)


@pytest.mark.slow
async def test_a_wrong_address_is_told_and_no_password(
    url: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The server's own words say what is wrong with an address; what cannot be read is not
    repeated.
    """
    with pytest.raises(psycopg.OperationalError, match="shpo"):
        async with durable_postgres.open(
            url.replace("//", "//postgres:hunter2@", 1).rsplit("/", 1)[0].replace("@postgres@", "@")
            + "/shpo"
        ):
            pass
    with pytest.raises(Misconfigured) as refused:
        async with durable_postgres.open("postgres:/user:hunter2@host/name"):
            pass
    assert "hunter2" not in f"{refused.value} {caplog.text}"


@pytest.mark.slow
@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
async def test_three_isolation_levels(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow], level: str
) -> None:
    """Under each default of the database everything works; one statement stays one flight."""
    operator.execute(
        (
            f"ALTER DATABASE {operator.info.dbname} SET default_transaction_isolation = '{level}'"
        ).encode()
    )
    async with make_pool(2) as pool, PostgresDurable.on(pool) as durable:
        await used(durable)


@pytest.mark.slow
async def test_partitioned_by_hash_of_the_workflow(
    pool: Pool, operator: psycopg.Connection[TupleRow]
) -> None:
    """On tables that are partitioned by workflow everything works as on plain ones, forty workflows
    over eight partitions.
    """
    operator.execute(printed("parts", partitions=8).encode())
    async with PostgresDurable.on(pool, schema="parts", create=False) as durable:
        await used(durable)
        async with asyncio.TaskGroup() as group:
            for number in range(40):
                group.create_task(durable.arrive(f"w{number}", "input", number))
        begun = 0
        while turns := await durable.begin(NOW, LONG, limit=7):
            for turn in turns:
                assert (turn.records or {})["input"] == int(turn.holder.workflow[1:])
                await durable.checkpointer.record(turn.holder, "k", 1)
                assert await durable.renew(turn)
                await durable.finish(turn, begun)
                begun += 1
        assert begun == 40
        assert len(await durable.workflows(limit=100)) == 41
        assert await durable.sweep(await durable.scheduler.now()) == 41
    counts = operator.execute(
        "SELECT relname, relispartition FROM pg_class WHERE relname LIKE 'workflow_queue_%' AND "
        "relkind = 'r'"
    )
    assert len(counts.fetchall()) == 8


@pytest.mark.slow
async def test_open_a_url(url: str) -> None:
    """One line opens a store, in a queue and a schema of one's own."""
    async with durable_postgres.open(
        url, schema="app", queue="mine", lease=timedelta(seconds=5)
    ) as durable:
        await used(durable)
        assert durable.scheduler.queue == "mine"


@pytest.mark.slow
async def test_prepare_at_once_on_connections_that_have_migrated_before(
    make_pool: MakePool,
) -> None:
    """The one that waited must see the new schema, although its session remembers that there was
    none.
    """
    async with make_pool(1) as one, make_pool(1) as other:
        for schema in "abc":
            await asyncio.gather(
                *(opened(PostgresDurable.on(pool, schema=schema)) for pool in (one, other))
            )


async def test_the_take_of_the_last_release_respects_a_pause(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """[QUE-PAUSE] Its answer has a row without a workflow only if it has no other."""
    take = "SELECT workflow FROM workflow_begin_v1('default', '1 h', '1 h', 5, 0, '', false)"
    await durable.arrive("w", "input", 1)
    await durable.pause_queue("default")
    assert operator.execute(take).fetchall() == [(None,)]
    await durable.resume_queue("default")
    assert operator.execute(take).fetchall() == [("w",)]
