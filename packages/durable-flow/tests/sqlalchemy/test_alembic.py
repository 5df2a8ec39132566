"""Alembic's autogenerate leaves the real tables of each store alone."""

import logging
import subprocess
import sys
from importlib.metadata import entry_points

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata, produce_migrations, render_python_code
from alembic.migration import MigrationContext
from orm_database import url  # noqa: F401

from durable_flow.blocking import BlockingClient
from durable_flow.sqlalchemy import _tables, include_name
from durable_postgres import _schema

# ruff: noqa: F811 (the imported fixture)

SIMILAR_NAMES = ["workflow_claim_archive", "workflow_step", "workflow_worker_1"]
WITHOUT_OUR_PLUGINS = [
    "alembic.autogenerate.*",
    "~alembic.autogenerate.durable_postgres",
    "~alembic.autogenerate.durable_sqlite",
]

on_both_stores = pytest.mark.parametrize("url", ["pysqlite", "psycopg"], indirect=True)


@pytest.fixture
def connection(url):
    engine = sa.create_engine(url, poolclass=sa.NullPool, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        yield connection


def create_store(url, connection):
    if connection.dialect.name == "postgresql":
        connection.connection.driver_connection.execute(_schema.printed(partitions=2))
    with BlockingClient(url) as client:
        client.start("w")


def create_tables(connection, *names):
    for name in names:
        connection.exec_driver_sql(f"CREATE TABLE {name} (id integer)")


def models_of(*names):
    models = sa.MetaData()
    for name in names:
        sa.Table(name, models, sa.Column("id", sa.Integer))
    return models


def changes(connection, models, **options):
    found = compare_metadata(MigrationContext.configure(connection, opts=options), models)
    return sorted((change, table.fullname) for change, table in found)


@on_both_stores
def test_autogenerate_sees_only_the_applications_tables(url, connection, caplog):
    create_store(url, connection)
    own = sorted([*SIMILAR_NAMES, "workflow_checkpoint_2027", "workflow_layout"])
    create_tables(connection, *own)
    with caplog.at_level(logging.INFO, "alembic"):
        assert changes(connection, sa.MetaData()) == [("remove_table", name) for name in own]
    assert caplog.text.count("Detected") == len(own)


@on_both_stores
def test_neither_direction_of_a_batch_migration_names_the_store(url, connection):
    create_store(url, connection)
    create_tables(connection, "customer")
    models = models_of("customer", "workflow_tag")  # the application reads the store's tags
    models.tables["customer"].append_column(sa.Column("name", sa.Text))
    migration = produce_migrations(MigrationContext.configure(connection), models)
    for operations in migration.upgrade_ops, migration.downgrade_ops:
        code = render_python_code(operations, render_as_batch=True)
        assert "batch_alter_table('customer'" in code
        assert "workflow_" not in code


@on_both_stores
def test_the_names_belong_to_the_application_where_there_is_no_store(url, connection):
    create_tables(connection, "workflow_queue")
    assert changes(connection, models_of("workflow_tag")) == [
        ("add_table", "workflow_tag"),
        ("remove_table", "workflow_queue"),
    ]


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
def test_a_store_in_another_schema_is_left_alone(url, connection):
    with BlockingClient(url, schema="workflows") as client:
        client.start("w")
    create_tables(connection, "workflow_queue", "workflows.report")
    assert changes(connection, models_of("workflow_tag"), include_schemas=True) == [
        ("add_table", "workflow_tag"),
        ("remove_table", "workflow_queue"),
        ("remove_table", "workflows.report"),
    ]


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
def test_the_filters_of_the_application_still_apply(url, connection):
    create_store(url, connection)
    create_tables(connection, "legacy", "removed")
    found = changes(connection, sa.MetaData(), include_name=lambda name, *_: name != "legacy")
    assert found == [("remove_table", "removed")]


def test_the_plugins_load_as_alembic_before_1_21_does_it():
    ours = [point for point in entry_points(group="alembic.plugins") if "durable" in point.name]
    assert len(ours) == 2
    for point in ours:
        (module,) = point.load()
        assert module.setup is point.load().setup


@pytest.mark.slow
def test_importing_alembic_imports_no_store():
    program = "import alembic, sys; print(*sorted(n for n in sys.modules if 'durable' in n))"
    imported = subprocess.check_output([sys.executable, "-Werror", "-c", program], text=True)
    assert imported.split() == ["_durable_postgres_alembic", "_durable_sqlite_alembic"]


@pytest.fixture
def without_the_other_store(url, monkeypatch):
    """Its tables of the same names would hide a gap of the filter."""
    other = "durable_postgres" if str(url).startswith("sqlite") else "durable_sqlite"
    monkeypatch.setitem(sys.modules, other, None)
    _tables._names.cache_clear()
    yield
    _tables._names.cache_clear()


@on_both_stores
@pytest.mark.usefixtures("without_the_other_store")
def test_the_filter_serves_an_alembic_without_plugins(url, connection):
    create_store(url, connection)
    create_tables(connection, *SIMILAR_NAMES)
    options = {"include_name": include_name, "autogenerate_plugins": WITHOUT_OUR_PLUGINS}
    found = changes(connection, sa.MetaData(), **options)
    assert found == [("remove_table", name) for name in SIMILAR_NAMES]
    views = sa.inspect(connection).get_view_names()
    assert not any(include_name(view, "view", {}) for view in views)
