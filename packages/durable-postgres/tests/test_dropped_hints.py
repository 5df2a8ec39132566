"""The tables of hints, after a migration of the application has dropped them."""

from datetime import timedelta
from uuid import uuid4

import pytest
from psycopg import ProgrammingError

import durable_postgres
from durable_core.errors import SchemaMismatch
from durable_postgres._schema import printed

MINUTE = timedelta(minutes=1)
BOTH = "workflow_cached, workflow_keeper"
COMMAND = "python -m durable_postgres schema public "
TABLES = """
    SELECT relname, relpersistence, relowner, relacl::text, reloptions, obj_description(oid)
    FROM pg_class WHERE relname IN ('workflow_cached', 'workflow_keeper') ORDER BY 1
"""


@pytest.mark.slow
@pytest.mark.parametrize("dropped", [BOTH, "workflow_cached", "workflow_keeper"])
async def test_the_error_names_the_command_that_restores_them(durable, url, operator, dropped):
    role = f"app_{uuid4().hex}"
    operator.execute(f"CREATE ROLE {role}; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
    before = operator.execute(TABLES).fetchall()
    operator.execute(f"DROP TABLE {dropped}")
    with pytest.raises(SchemaMismatch, match=COMMAND):
        async with durable_postgres.open(url):
            pass

    operator.execute(printed().encode())
    async with durable_postgres.open(url):
        assert operator.execute(TABLES).fetchall() == before


@pytest.mark.parametrize("has_polled", [True, False])
async def test_a_running_worker_names_it_too_and_resumes_after_it(durable, operator, has_polled):
    if has_polled:  # its session has compiled the function
        await durable.begin(timedelta(milliseconds=10), MINUTE)
    await durable.arrive("w", "input", None)
    operator.execute(f"DROP TABLE {BOTH}")
    with pytest.raises(ProgrammingError, match=COMMAND):
        await durable.begin(MINUTE, MINUTE)

    operator.execute(printed().encode())
    assert len(await durable.begin(MINUTE, MINUTE)) == 1


async def test_a_table_with_data_is_not_replaced_by_an_empty_one(durable, url, operator):
    operator.execute("DROP TABLE workflow_tag CASCADE")
    operator.execute(printed().encode())
    with pytest.raises(SchemaMismatch, match=r"workflow_tag.*: it is missing$"):
        async with durable_postgres.open(url):
            pass
