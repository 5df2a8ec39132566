"""Postgres's `current.sql` is what the migrations create, and is no migration itself."""

import re

import psycopg
import pytest

from conformance.compatibility import fixture
from conformance.repository import postgres_schema
from conformance.repository.postgres_schema import FILE, PACKAGE, render
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_postgres import _migrations
from durable_postgres._schema import printed

IN_SCHEMA = "= 'app'::regnamespace"
# Postgres 15.20 adds `pg_attver` by itself, with another number in each database.
OPTIONS = "ARRAY(SELECT one FROM unnest(attoptions) AS one WHERE one NOT LIKE 'pg_attver=%')"
CATALOGS = {
    "relations": f"""
        SELECT relname, relkind, reloptions, relacl::text, obj_description(oid, 'pg_class'),
            pg_get_viewdef(oid), pg_get_indexdef(oid)
        FROM pg_class WHERE relnamespace {IN_SCHEMA} ORDER BY 1""",
    "columns": f"""
        SELECT relname, attnum, attname, format_type(atttypid, atttypmod), attcollation,
            attnotnull, attstorage, attidentity, {OPTIONS}, pg_get_expr(adbin, adrelid),
            col_description(attrelid, attnum)
        FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
        LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
        WHERE relnamespace {IN_SCHEMA} AND attnum > 0 ORDER BY 1, 2""",
    "constraints": f"""
        SELECT conrelid::regclass::text, conname, pg_get_constraintdef(oid)
        FROM pg_constraint WHERE connamespace {IN_SCHEMA} ORDER BY 1, 2""",
    "functions": f"""
        SELECT pg_get_functiondef(oid), proacl::text, obj_description(oid, 'pg_proc')
        FROM pg_proc WHERE pronamespace {IN_SCHEMA} ORDER BY 1""",
}


def test_it_is_up_to_date():
    is_current = FILE.read_text(encoding="utf-8") == render(postgres_schema.migrations())
    assert is_current, "run `python -m conformance.repository.postgres_schema`"


def test_it_defines_each_object_once():
    text = FILE.read_text(encoding="utf-8")
    defined = re.findall(r"^CREATE .*?(?:TABLE|VIEW|FUNCTION) @schema@\.(\w+)", text, re.MULTILINE)
    assert sorted(defined) == sorted(_migrations.made("table", "view", "function"))


def test_it_is_neither_applied_nor_frozen_as_a_migration():
    applied = [name for _, name, _ in _migrations.migrations()]
    frozen = [path.rpartition("/")[2] for path in fixture.migrations(PACKAGE.parents[3])]
    assert applied[0] in frozen
    assert FILE.name not in applied + frozen


def test_a_replaced_function_has_its_last_body_and_all_its_comments():
    function = "FUNCTION @schema@.f() AS $durable$\n    SELECT {};\n$durable$;\n"
    setting = "ALTER FUNCTION @schema@.f SET jit = off;\n"
    text = render(
        {
            "1.sql": f"-- One.\n\n-- What it does.\nCREATE {function.format(1)}{setting}",
            "2.sql": f"-- Two.\n\n-- What is new.\nCREATE OR REPLACE {function.format(2)}",
        }
    )
    comments = "-- (from 1.sql)\n-- What it does.\n-- (replaced in 2.sql)\n-- What is new.\n"
    assert f"{comments}CREATE {function.format(2)}" in text
    assert "SELECT 1" not in text
    assert setting not in text


def test_a_statement_without_a_rule_is_refused():
    with pytest.raises(ValueError, match="no rule places 'DROP FUNCTION"):
        render({"1.sql": "-- One.\n\nDROP FUNCTION @schema@.f;\n"})


def catalogs_after(server, script):
    with servers.fresh_database(server) as url, psycopg.connect(url, autocommit=True) as connection:
        connection.execute(script.encode())
        return {name: connection.execute(query).fetchall() for name, query in CATALOGS.items()}


@pytest.mark.slow
def test_it_creates_the_schema_that_the_migrations_create():
    current = _migrations.rendered(FILE.read_text(encoding="utf-8"), "app")
    with or_say_so(servers.shared("postgres")) as server:
        migrated = catalogs_after(server, printed("app"))
        created = catalogs_after(server, f"CREATE SCHEMA app;\n{current}")
    for name, rows in migrated.items():
        assert rows, name
        assert created[name] == rows, name
