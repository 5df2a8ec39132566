"""Alembic's autogenerate leaves the real tables of each store alone."""

import sys

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from orm_database import url  # noqa: F401

from durable_flow.blocking import BlockingClient
from durable_flow.sqlalchemy import _tables, include_name
from durable_postgres import _schema

# ruff: noqa: F811 (the imported fixture)


@pytest.fixture(autouse=True)
def without_the_other_store(url, monkeypatch):
    """Its tables of the same names would hide a gap of the filter."""
    other = "durable_postgres" if str(url).startswith("sqlite") else "durable_sqlite"
    monkeypatch.setitem(sys.modules, other, None)
    _tables._names.cache_clear()
    yield
    _tables._names.cache_clear()


@pytest.mark.parametrize("url", ["pysqlite", "psycopg"], indirect=True)
def test_autogenerate_sees_only_the_applications_tables(url):
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        if connection.dialect.name == "postgresql":
            connection.connection.driver_connection.execute(_schema.printed(partitions=2))
        for name in ("workflow_step", "workflow_claim_archive", "workflow_worker_1"):
            connection.exec_driver_sql(f"CREATE TABLE {name} (id integer)")
    with BlockingClient(url) as client:
        client.start("w")
    with sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
        context = MigrationContext.configure(connection, opts={"include_name": include_name})
        changes = compare_metadata(context, sa.MetaData())
        views = sa.inspect(connection).get_view_names()
    assert sorted(table.name for _, table in changes) == [
        "workflow_claim_archive",
        "workflow_step",
        "workflow_worker_1",
    ]
    assert not any(include_name(view, "view", {}) for view in views)
