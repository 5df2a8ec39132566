"""The store on servers that are set up as in production, and what `diagnose` says of them."""

import tomllib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from psycopg_pool import AsyncConnectionPool

import durable_postgres
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import PostgresDurable, _driver_check, _migrations, _schema


@pytest.fixture
def as_app(url, operator) -> Iterator[str]:
    """The URL for a role that was granted nothing."""
    operator.execute("CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    yield url.replace("postgres@", "app@")
    operator.execute("DROP OWNED BY app; DROP ROLE app")


async def remarks(url: str, **options) -> list[tuple[str, str]]:
    async with durable_postgres.open(url, connections=1, **options) as store:
        return [finding for finding in await store.diagnose() if finding[0] != "good"]


@pytest.mark.parametrize("name", ["public", "workflows"])
async def test_a_role_that_may_not_create_gets_advice(as_app, name) -> None:
    with pytest.raises(SchemaMismatch, match=f"grant this role CREATE.* schema {name} \\| psql"):
        await remarks(as_app, schema=name)


@pytest.mark.slow
async def test_a_role_that_may_not_upgrade_gets_advice(as_app, operator, monkeypatch) -> None:
    released = _migrations.migrations()[:2]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(_schema.printed().encode())
    operator.execute("GRANT SELECT ON ALL TABLES IN SCHEMA public TO app")
    operator.execute("GRANT CREATE ON SCHEMA public TO app")
    with pytest.raises(SchemaMismatch, match=r"must be owner.* have the owner run"):
        await remarks(as_app)
    assert operator.execute("SELECT to_regclass('workflow_tag')").fetchone() == (None,)


@pytest.mark.slow
@pytest.mark.parametrize(
    "grants",
    [
        "GRANT USAGE ON SCHEMA old TO app; GRANT SELECT ON ALL TABLES IN SCHEMA old TO app",
        "GRANT ALL ON SCHEMA old TO app; GRANT ALL ON ALL TABLES IN SCHEMA old TO app",
    ],
    ids=["to read", "everything"],
)
async def test_only_the_owner_is_advised_to_upgrade(
    url, as_app, operator, monkeypatch, grants
) -> None:
    """Migration 6 alters a table, which no grant allows."""
    released = _migrations.migrations()[:5]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(_schema.printed("old").encode())
    operator.execute(grants)
    advice = "Only the owner of its tables, the role 'postgres'"
    with pytest.raises(SchemaMismatch, match=advice) as refused:
        await remarks(as_app, schema="old")
    assert "CREATE" not in str(refused.value)

    assert await remarks(url, schema="old") == []
    operator.execute(
        "GRANT USAGE ON SCHEMA old TO app; GRANT SELECT ON ALL TABLES IN SCHEMA old TO app; "
        "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA old TO app"
    )
    assert await remarks(as_app, schema="old") == []


@pytest.mark.slow
async def test_settings_that_stop_or_endanger_workflows(url, operator) -> None:
    database = f"ALTER DATABASE {operator.info.dbname}"
    operator.execute(f"{database} SET default_transaction_read_only = on".encode())
    with pytest.raises(SchemaMismatch, match="on a server that accepts writes"):
        await remarks(url)
    operator.execute(_schema.printed().encode())
    operator.execute(f"{database} SET idle_in_transaction_session_timeout = '9s'".encode())
    (read_only, idle) = await remarks(url)
    assert read_only[0] == "bad"
    assert "default_transaction_read_only" in read_only[1]
    assert idle[0] == "warning"
    assert "9s" in idle[1]


@pytest.mark.slow
async def test_a_pooler_is_reported(server, url) -> None:
    with or_say_so(servers.pgbouncer(server, pool_mode="transaction")) as bouncer:
        ((verdict, said),) = await remarks(url.replace(f":{server.port}/", f":{bouncer.port}/"))
    assert verdict == "warning"
    assert "pooler" in said


@pytest.mark.slow
async def test_standbys_are_reported(own) -> None:
    """Also that a role cannot see whether one is synchronous."""
    await remarks(own.url)
    own.query("CREATE ROLE app LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO app")
    own.query("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO app")
    with servers.postgres_standby(own) as standby:
        ((verdict, said),) = await remarks(standby.url)
        assert (verdict, "standby" in said) == ("bad", True)
        own.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
        own.query("SELECT pg_reload_conf()")
        while own.query("SELECT sync_state FROM pg_stat_replication") != [["sync"]]:
            pass
        assert await remarks(own.url) == []
        ((verdict, said),) = await remarks(own.url.replace("postgres@", "app@"))
        assert (verdict, "pg_read_all_stats" in said) == ("unknown", True)
    while own.query("SELECT 1 FROM pg_stat_replication"):
        pass
    ((verdict, said),) = await remarks(own.url)
    assert (verdict, "none is connected" in said) == ("bad", True)


@pytest.mark.slow
async def test_default_privileges_reach_the_functions(as_app, url, operator) -> None:
    """In the schema that has such defaults, and not in another one: the how-to says so."""
    operator.execute("ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT EXECUTE ON FUNCTIONS TO app")
    may = "SELECT has_function_privilege('app', %s::regproc, 'EXECUTE')"
    for name, expected in (("public", True), ("workflows", False)):
        await remarks(url, schema=name)
        assert operator.execute(may, (f"{name}.workflow_discard_v1",)).fetchone() == (expected,)


@pytest.mark.slow
async def test_a_url_as_people_write_it(url, operator) -> None:
    rest = url.partition("://")[2]
    spellings = [f"postgresql+{driver}://{rest}" for driver in ("psycopg", "psycopg2", "asyncpg")]
    spellings += [f" POSTGRES://{rest}\n", f"{operator.info.dsn} application_name=a://b"]
    for number, spelling in enumerate(spellings):
        async with durable_postgres.open(spelling, connections=1) as store:
            await store.arrive(f"w{number}", "input", 1)
    assert operator.execute("SELECT count(*) FROM workflow_queue").fetchone() == (len(spellings),)


def test_the_error_for_a_driver_names_the_declared_bounds() -> None:
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())
    declared = {one.replace("[pool]", "") for one in project["project"]["dependencies"]}
    assert declared > set(_driver_check.REQUIREMENTS)


@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (psycopg.errors, "error_from_result"),
        (psycopg.AsyncConnection, "wait"),
        (AsyncConnectionPool, "reconnect_failed"),
    ],
)
def test_a_driver_that_lacks_a_part_is_refused(monkeypatch, owner, name) -> None:
    pool = AsyncConnectionPool(open=False)
    monkeypatch.delattr(owner, name)
    monkeypatch.setattr(
        _driver_check, "_missing_in_driver", _driver_check._missing_in_driver.__wrapped__
    )
    with pytest.raises(Misconfigured, match=f"lacks .*{name}.* install psycopg>="):
        PostgresDurable.on(pool)
