"""The functions for SQL work in an undistributed store, and refuse the Citus layout."""

import psycopg
import pytest

from conformance.settings.citus.shop import begun
from durable_postgres._schema import printed, printed_for_coordinator

pytestmark = pytest.mark.slow

CALLS = "start('w')", "signal('w', 'k', '1')", "send('w', '1')", "cancel('w')", "status('w')"


def add_caller(shop):
    """Returns the URL of a role that may call the five functions."""
    role = f"caller_{shop.schema}"
    functions = ", ".join(f"{shop.schema}.durable_{call.partition('(')[0]}" for call in CALLS)
    shop.query(f"""
        CREATE ROLE {role} LOGIN;
        GRANT USAGE ON SCHEMA {shop.schema} TO {role};
        GRANT EXECUTE ON FUNCTION {functions} TO {role};
        GRANT INSERT ON {shop.schema}.orders TO {role};
        GRANT USAGE ON ALL SEQUENCES IN SCHEMA {shop.schema} TO {role}
    """)
    return shop.cluster.url.replace("postgres@", f"{role}@")


async def test_the_citus_layout_is_refused(shop):
    url = add_caller(shop)
    for call in CALLS:
        with pytest.raises(psycopg.NotSupportedError, match="do not work in the Citus layout"):
            async with shop.transaction(url) as connection:
                await connection.execute(f"SELECT {shop.schema}.durable_{call}")


async def test_an_undistributed_store_is_refused_until_its_commits_are_atomic(empty):
    empty.query(printed(empty.schema))
    empty.add_tables(beside="none")
    url = add_caller(empty)

    async def call_beside_a_distributed_row():
        async with empty.transaction(url) as connection:
            await connection.execute(empty.insert(), ("w",))
            for call in CALLS:
                await connection.execute(f"SELECT {empty.schema}.durable_{call}")

    with pytest.raises(psycopg.NotSupportedError, match="--on-coordinator"):
        await call_beside_a_distributed_row()
    empty.query(printed_for_coordinator(empty.schema))
    async with empty.open() as store:
        before = empty.two_phase_commits()
        await call_beside_a_distributed_row()
        assert empty.two_phase_commits() == before + 1
        assert len((await begun(store)).records) == 4
    assert empty.rows("w") == 1
