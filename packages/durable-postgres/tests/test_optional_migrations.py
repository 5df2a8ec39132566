"""With `old-schema` accepted, an optional migration never keeps a store from opening."""

from datetime import timedelta
from uuid import uuid4

import pytest

from durable_core.contract import Finished, Start
from durable_flow import BlockingClient
from durable_flow.runtime import Worker, start_many
from durable_postgres import PostgresDurable, _schema
from durable_postgres._migrations import expected_version, latest_version, made

GRANTS = """
GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role};
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}
"""
FREEZE = """
CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'frozen'; END $$;
CREATE EVENT TRIGGER refuse ON ddl_command_start EXECUTE FUNCTION refuse()
"""


@pytest.fixture(autouse=True)
def older_schema(durable, operator, accepts_old_schema):
    optional = set(made("function")) - set(made("function", up_to=expected_version()))
    operator.execute(f"DROP FUNCTION {', '.join(optional)}")
    operator.execute("DELETE FROM workflow_schema WHERE version > %s", (expected_version(),))


@pytest.fixture
def role(operator):
    name = f"app_{uuid4().hex}"
    operator.execute(f"CREATE ROLE {name} LOGIN; {GRANTS.format(role=name)}")
    return name


@pytest.fixture
def no_attempt(monkeypatch):
    """The server would log a refused migration, with its whole script."""
    monkeypatch.setattr(_schema, "apply", lambda *_: pytest.fail("a migration was tried"))


async def version_after_starts(pool):
    async with PostgresDurable.on(pool) as store:
        await start_many(store, {f"order/{uuid4()}": 1 for _ in range(2)})
        return store.checkpointer.connections.version


async def test_the_owner_applies_it_and_other_roles_can_use_it(pool, make_pool, role):
    assert await version_after_starts(pool) == latest_version()
    async with make_pool(user=role) as restricted:
        assert await version_after_starts(restricted) == latest_version()


@pytest.mark.usefixtures("no_attempt")
@pytest.mark.parametrize("owns_tables", [False, True])
async def test_a_role_that_may_not_create_does_not_try(make_pool, operator, role, owns_tables):
    operator.execute("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    if owns_tables:
        operator.execute(f"ALTER TABLE workflow_schema OWNER TO {role}")
    async with make_pool(user=role) as pool:
        assert await version_after_starts(pool) == expected_version()


@pytest.mark.usefixtures("no_attempt")
async def test_a_read_only_session_does_not_try(make_pool):
    read_only = make_pool(options="-c default_transaction_read_only=on")
    async with read_only as pool, PostgresDurable.on(pool) as store:
        assert await store.workflows() == []


async def test_the_store_opens_if_the_server_refuses_it(pool, operator):
    operator.execute(FREEZE)
    assert await version_after_starts(pool) == expected_version()


@pytest.mark.slow
async def test_the_store_opens_if_it_would_have_to_wait(pool, operator):
    with operator.transaction():
        operator.execute("LOCK workflow_schema IN SHARE MODE")
        assert await version_after_starts(pool) == expected_version()


@pytest.mark.slow
@pytest.mark.parametrize("create", [False, True])
async def test_the_diagnosis_says_if_it_is_missing(pool, create):
    async with PostgresDurable.on(pool, create=create) as store:
        findings = await store.diagnose()
    for number in 14, 15, 17, 18, 19, 20, 22, 23:
        verdicts = [] if create else ["bad" if number == 15 else "warning"]
        missing = f"migration {number} is missing"
        assert [verdict for verdict, text in findings if missing in text] == verdicts, number


async def test_without_it_messages_arrive_and_nothing_is_filed(pool):
    """FIL-ABLE"""
    async with PostgresDurable.on(pool, create=False) as store:
        await store.deliver_or_start(Start("line"), "message")
        (turn,) = await store.begin(timedelta(0), timedelta(hours=1))
        assert not store.can_file()
        assert not await store.file(turn.holder, {"k": 1}, {"request": {"outcome:": 1}})
        assert not await store.file_and_restart(turn, 2, {}, {}, None)
        assert list((await store.checkpointer.load("line")).values())[-1] == "message"


async def test_without_it_a_job_finishes(pool):
    """DUR-WITH-DECLINED"""
    job = BlockingClient("memory://").job(lambda: 7, name="job")
    async with PostgresDurable.on(pool, create=False) as store:
        await job.workflow.start(store, 1, {})
        await Worker(store).settle(job)
        assert await job.workflow.result(store, 1) == Finished(7)
