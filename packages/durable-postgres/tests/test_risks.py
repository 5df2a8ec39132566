"""A server or a schema that would lose or leak workflows is refused before it gets data."""

import re
from contextlib import aclosing

import psycopg
import pytest
from psycopg.errors import LockNotAvailable

import durable_postgres
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import DurableError, Misconfigured, SchemaMismatch
from durable_flow.runtime import start
from durable_postgres import (
    PostgresCheckpointer,
    PostgresDurable,
    PostgresScheduler,
    _migrations,
    _schema,
)
from durable_postgres._schema import printed

# How many of the store's tables and privileged functions the role may use.
USABLE = """
SELECT (SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace
        AND relname LIKE 'workflow%' AND relkind IN ('r', 'p', 'v')
        AND has_table_privilege('anon', oid, 'SELECT, INSERT, UPDATE, DELETE'))
    + (SELECT count(*) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
        AND prosecdef AND has_function_privilege('anon', oid, 'EXECUTE'))
"""


@pytest.fixture(autouse=True)
def nothing_is_accepted(monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)


async def started(opening):
    async with opening as store:
        return (await start(store, "order/1")).first


async def refusal(opening):
    with pytest.raises(DurableError) as refused:
        await started(opening)
    return refused.value


def advised(error):
    return re.search("`(.*?)`", str(error))[1]


# ---------------------------------------------------------------------------------------- web roles


@pytest.fixture
def anon(operator):
    operator.execute("CREATE ROLE anon")
    yield
    operator.execute("DROP OWNED BY anon; DROP ROLE anon")


@pytest.fixture
def hosted(anon, operator):
    for kind in "TABLES", "FUNCTIONS":
        operator.execute(f"ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON {kind} TO anon")


@pytest.mark.slow
@pytest.mark.parametrize(
    "default",
    [
        "IN SCHEMA public GRANT ALL ON TABLES TO anon",
        "GRANT EXECUTE ON FUNCTIONS TO anon",
        "GRANT SELECT ON TABLES TO PUBLIC",
    ],
)
async def test_a_new_store_that_is_refused_leaves_nothing(anon, url, operator, default):
    operator.execute(f"ALTER DEFAULT PRIVILEGES {default}")
    error = await refusal(durable_postgres.open(url))
    assert "schema=" in str(error)
    assert operator.execute("SELECT to_regclass('workflow_checkpoint')").fetchone() == (None,)
    assert operator.execute(USABLE).fetchone() == (0,)

    operator.execute(advised(error))
    assert await started(durable_postgres.open(url))
    assert operator.execute(USABLE).fetchone() == (0,)


@pytest.mark.slow
async def test_the_refusal_revokes_all_of_the_store_and_nothing_else(
    hosted, url, operator, monkeypatch
):
    operator.execute("CREATE FUNCTION durable_send(integer) RETURNS integer RETURN 1")
    with monkeypatch.context() as accepting:
        accepting.setenv("DURABLE_ACCEPT", "web-roles")
        async with durable_postgres.open(url):
            pass
    error = await refusal(durable_postgres.open(url))
    assert str(error).endswith("DURABLE_ACCEPT=web-roles")
    assert operator.execute("SELECT FROM workflow_checkpoint").rowcount == 0

    operator.execute("CREATE TABLE workflow_templates ()")  # the application's
    assert advised(await refusal(durable_postgres.open(url))) == advised(error)
    operator.execute(advised(error))
    assert operator.execute(USABLE).fetchone() == (1,)
    assert await started(durable_postgres.open(url))


@pytest.mark.slow
async def test_the_printed_script_is_refused_too(hosted, operator, url):
    script, check = printed(partitions=2).rsplit("DO $migration$", 1)
    operator.execute(script.encode())  # psql commits each statement
    with pytest.raises(psycopg.errors.RaiseException, match="web-roles") as refused:
        operator.execute(f"DO $migration${check}".encode())
    operator.execute(advised(refused.value))
    assert operator.execute(USABLE).fetchone() == (0,)
    operator.execute(printed(partitions=2).encode())


@pytest.mark.slow
@pytest.mark.parametrize(
    "grant",
    [
        "GRANT SELECT ON workflow_overview TO anon",
        "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO PUBLIC",
    ],
)
async def test_access_that_came_later_is_refused_and_diagnosed(durable, anon, operator, url, grant):
    operator.execute(grant)
    statements = advised(await refusal(durable_postgres.open(url, create=False)))
    assert "bad" in [verdict for verdict, said in await durable.diagnose() if statements in said]
    operator.execute(statements)
    assert await started(durable_postgres.open(url, create=False))


@pytest.mark.parametrize(
    "statements",
    [
        "GRANT EXECUTE ON FUNCTION durable_start TO anon",
        "GRANT SELECT ON workflow_tag TO anon; ALTER TABLE workflow_tag ENABLE ROW LEVEL SECURITY",
        "GRANT SELECT ON workflow_tag TO anon; REVOKE USAGE ON SCHEMA public FROM PUBLIC",
    ],
)
async def test_a_role_that_is_given_little_or_cannot_get_in_is_no_risk(
    durable, anon, operator, url, statements
):
    operator.execute(statements)
    assert await started(durable_postgres.open(url))


@pytest.mark.slow
async def test_a_schema_of_its_own_or_the_name_lets_it_open(hosted, url, operator, monkeypatch):
    assert await started(durable_postgres.open(url, schema="workflows"))
    monkeypatch.setenv("DURABLE_ACCEPT", "web-roles")
    operator.execute(printed().encode())
    assert await started(durable_postgres.open(url))


@pytest.mark.slow
async def test_a_refused_schema_is_not_migrated_and_one_revocation_mends_it(
    anon, install, url, operator
):
    install(12)
    operator.execute("GRANT ALL ON ALL TABLES IN SCHEMA public TO anon")
    operator.execute("GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO anon")
    error = await refusal(durable_postgres.open(url))
    assert operator.execute("SELECT max(version) FROM workflow_schema").fetchone() == (12,)
    operator.execute(advised(error))
    assert await started(durable_postgres.open(url))


@pytest.mark.slow
async def test_a_role_that_may_log_in_counts_unless_the_store_logs_in_as_it(
    durable, anon, operator, url
):
    operator.execute("ALTER ROLE anon LOGIN")
    operator.execute("GRANT SELECT ON ALL TABLES IN SCHEMA public TO anon")
    operator.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO anon")
    assert "web-roles" in str(await refusal(durable_postgres.open(url)))
    assert await started(durable_postgres.open(url.replace("postgres@", "anon@")))


async def test_a_server_that_hides_its_roles_and_settings_opens(durable, anon, operator, url):
    operator.execute("ALTER ROLE anon LOGIN; REVOKE ALL ON pg_roles, pg_settings FROM PUBLIC")
    operator.execute("GRANT SELECT ON ALL TABLES IN SCHEMA public TO anon")
    operator.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO anon")
    assert await started(durable_postgres.open(url.replace("postgres@", "anon@")))


async def test_a_half_is_refused_at_its_first_call(durable, anon, operator, pool):
    operator.execute("GRANT SELECT ON workflow_checkpoint TO anon")
    async with aclosing(PostgresCheckpointer(pool)) as checkpointer:
        with pytest.raises(Misconfigured, match="web-roles"):
            await checkpointer.supply("w", "input", 1)
    async with aclosing(PostgresScheduler(pool)) as scheduler:
        with pytest.raises(Misconfigured, match="web-roles"):
            await scheduler.make_due("w")


# --------------------------------------------------------------------------------------- old schema


@pytest.fixture
def install(operator, monkeypatch):
    def install(version):
        released = _migrations.migrations()[:version]
        with monkeypatch.context() as release:
            release.setattr(_migrations, "migrations", lambda: released)
            operator.execute(printed().encode())

    return install


@pytest.mark.slow
async def test_a_schema_without_the_guards_is_refused_until_it_is_migrated(
    install, url, monkeypatch
):
    install(15)
    error = await refusal(durable_postgres.open(url, create=False))
    assert isinstance(error, SchemaMismatch)
    assert advised(error).startswith("python -m durable_postgres schema public |")
    with monkeypatch.context() as accepting:
        accepting.setenv("DURABLE_ACCEPT", "old-schema")
        assert await started(durable_postgres.open(url, create=False))
    install(16)
    assert await started(durable_postgres.open(url, create=False))


@pytest.mark.slow
async def test_an_opening_that_has_to_wait_for_the_guards_tries_again(install, url, monkeypatch):
    install(14)
    obstacles = [LockNotAvailable()]

    async def apply_later(connection, migration):
        if obstacles:
            raise obstacles.pop()
        await _migrations.apply(connection, migration)

    monkeypatch.setattr(_schema, "apply", apply_later)
    assert await started(durable_postgres.open(url))


@pytest.mark.slow
async def test_a_half_refuses_a_schema_without_the_guards(install, pool):
    install(14)
    async with aclosing(PostgresCheckpointer(pool)) as checkpointer:
        with pytest.raises(SchemaMismatch, match="old-schema"):
            await checkpointer.supply("w", "input", 1)


# ----------------------------------------------------------------------------- asynchronous commits


class TestAsynchronousCommits:
    @pytest.fixture(scope="class")
    @classmethod
    def server(cls):
        with or_say_so(servers.postgres(settings={"synchronous_commit": "off"})) as given:
            yield given

    async def survives_kill(self, opening):
        async with opening as store:
            return (await store.describe()).survives_kill

    async def test_the_stores_own_connections_wait_unless_their_options_say_otherwise(self, url):
        assert await self.survives_kill(durable_postgres.open(url)) == "yes"
        chosen = f"{url}?options=-c%20synchronous_commit%3Doff"
        assert await self.survives_kill(durable_postgres.open(chosen)) == "no"

    async def test_an_applications_pool_is_refused(self, make_pool, operator, monkeypatch):
        async with make_pool() as pool:
            error = await refusal(PostgresDurable.on(pool, schema="unmade"))
            assert operator.execute("SELECT to_regnamespace('unmade')").fetchone() == (None,)
            with monkeypatch.context() as accepting:
                accepting.setenv("DURABLE_ACCEPT", "async-commit")
                assert await self.survives_kill(PostgresDurable.on(pool)) == "no"
        operator.execute(advised(error))
        async with make_pool() as pool:
            assert await self.survives_kill(PostgresDurable.on(pool)) == "yes"

    @pytest.mark.slow
    async def test_a_pooler_is_refused_and_its_sessions_stay_as_they_are(self, server, url):
        with or_say_so(servers.pgbouncer(server, settings={"default_pool_size": "1"})) as pooler:
            pooled = url.replace(f":{server.port}/", f":{pooler.port}/")
            assert "async-commit" in str(await refusal(durable_postgres.open(pooled)))
            with psycopg.connect(pooled) as other:
                assert other.execute("SHOW synchronous_commit").fetchone() == ("off",)


class TestCommitsThatOnlyAStandbyKeeps:
    """The standby is missing, so nothing here may commit with `synchronous_commit=on`."""

    @pytest.fixture(scope="class")
    @classmethod
    def server(cls):
        settings = {
            "fsync": "off",
            "synchronous_standby_names": "storage",
            "synchronous_commit": "off",
        }
        with or_say_so(servers.postgres(settings=settings)) as given:
            yield given

    @pytest.fixture(params=["off", "local"], autouse=True)
    async def default(self, request, url, operator):
        name = operator.info.dbname
        operator.execute(f'ALTER DATABASE "{name}" SET synchronous_commit = {request.param}')
        assert await started(durable_postgres.open(f"{url}?options=-c%20synchronous_commit%3Doff"))
        return request.param

    async def test_an_applications_pool_is_refused(self, make_pool, default):
        async with make_pool() as pool:
            error = await refusal(PostgresDurable.on(pool))
        assert f"synchronous_commit is {default}," in str(error)
        assert advised(error).endswith("SET synchronous_commit = on")

    async def test_the_stores_own_connections_wait_for_the_standby(self, url):
        async with durable_postgres.open(url, create=False) as store:
            described = await store.describe()
        assert (described.survives_kill, described.survives_power_cut) == ("yes", "unknown")


async def test_a_server_for_tests_opens_with_any_pool(make_pool, operator):
    assert operator.execute("SHOW fsync").fetchone() == ("off",)
    operator.execute(f'ALTER DATABASE "{operator.info.dbname}" SET synchronous_commit = off')
    async with make_pool() as pool:
        assert await started(PostgresDurable.on(pool))


# -------------------------------------------------------------------------------- public functions

TO_PUBLIC = "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO PUBLIC"


@pytest.mark.slow
async def test_functions_that_are_open_to_public_are_refused_and_diagnosed(durable, operator, url):
    operator.execute(TO_PUBLIC)
    error = await refusal(durable_postgres.open(url))
    assert str(error).endswith("DURABLE_ACCEPT=public-functions")
    assert "bad" in [verdict for verdict, said in await durable.diagnose() if said in str(error)]
    operator.execute(re.search("`(REVOKE.*?)`", str(error))[1])
    assert await started(durable_postgres.open(url))


async def test_the_remedy_covers_the_functions_of_the_citus_layout(durable, operator, url):
    """One of them is made by hand, so that the test needs no Citus."""
    operator.execute(
        "CREATE FUNCTION workflow_expire_v1() RETURNS void SECURITY DEFINER LANGUAGE sql AS ''"
    )
    operator.execute(TO_PUBLIC)
    operator.execute(re.search("`(REVOKE.*?)`", str(await refusal(durable_postgres.open(url))))[1])
    may_call = "SELECT has_function_privilege('public', 'workflow_expire_v1'::regproc, 'EXECUTE')"
    assert operator.execute(may_call).fetchone() == (False,)


async def test_a_half_is_refused_for_them_too(durable, operator, pool, monkeypatch):
    operator.execute(TO_PUBLIC)
    async with aclosing(PostgresCheckpointer(pool)) as half:
        with pytest.raises(Misconfigured, match="public-functions"):
            await half.supply("w", "input", 1)
        monkeypatch.setenv("DURABLE_ACCEPT", "public-functions")
        assert (await half.supply("w", "input", 1)).first


async def test_twin_everybody_may_be_allowed_to_start(durable, operator, url, caplog):
    operator.execute("GRANT EXECUTE ON FUNCTION durable_start TO PUBLIC")
    assert await started(durable_postgres.open(url))
    assert not caplog.records
