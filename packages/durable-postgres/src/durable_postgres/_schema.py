"""The schema: applied once under a lock, or verified only."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import re
import shlex
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from importlib import resources

import psycopg
from psycopg.errors import (
    DuplicateFunction,
    DuplicateObject,
    DuplicateTable,
    InsufficientPrivilege,
    LockNotAvailable,
    ReadOnlySqlTransaction,
    UndefinedColumn,
)

from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import _sql
from durable_postgres._coding import number
from durable_postgres._connection import PATIENCE, READING, Connections
from durable_postgres._driver import Connection, fetched
from durable_postgres._layout import (
    Layout,
    LayoutName,
    check_layout,
    check_schema_name,
    fetching,
    script,
    tables,
)
from durable_postgres._statements import quoted

log: logging.Logger = logging.getLogger("durable_postgres")

# A session plans each statement once. To plan it for its parameters, five times and more, would
# take longer than to run it. JIT is off: before version 18, Postgres rates an unavoidable scan as
# so expensive that it first compiles it, for half a second.
_OWNER = (
    "LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = "
    "off SET jit = off SET plan_cache_mode = force_generic_plan"
)
MIGRATING = 600.0  # seconds that a migration may take; a longer one has to be applied by hand
_TABLE = re.compile(
    r"CREATE TABLE @schema@\.(\w+) \(([^;]*)\) /\* partitions \*/( WITH \([^;]*\))?;"
)
_MADE = re.compile(r"CREATE (TABLE|VIEW|FUNCTION) @schema@\.(\w+)")

# One statement, so that it is applied as a whole, with `psql` as well as from here. It waits only
# briefly for locks, because later statements would have to wait behind it.
_MIGRATION = """DO $migration$
DECLARE
    applied_version integer := 0;
BEGIN
    PERFORM set_config('lock_timeout', '3s', true), pg_advisory_xact_lock(7041988311);
    -- A session learns of new schemas and tables only when it locks a table. Somebody may have made them while it waited.
    PERFORM FROM pg_catalog.pg_namespace LIMIT 0;
    IF to_regnamespace('@literal@') IS NULL THEN
        CREATE SCHEMA @schema@;
    END IF;
    -- Citus would omit the quotes of this name when it repeats a GRANT or a REVOKE on its worker nodes, which need nothing of a plain schema.
    IF '@literal@'::regnamespace::text LIKE '"%' AND to_regclass('pg_catalog.pg_dist_partition') IS NOT NULL THEN
        PERFORM set_config('citus.enable_ddl_propagation', 'off', true);
    END IF;
    IF to_regclass('@literal@.workflow_schema') IS NOT NULL THEN
        SELECT coalesce(max(version), 0) INTO applied_version FROM @schema@.workflow_schema;
    END IF;
{parts}END $migration$;
"""  # noqa: E501 - this text is printed as part of the schema
_PART = """
    IF applied_version < {version} THEN
-- {name}
{body}
        INSERT INTO @schema@.workflow_schema (version) VALUES ({version});
    END IF;
"""
# Functions run with the privileges of their owner, so all must have the same one, also when a
# superuser migrates. And a role that could use the store before can use it afterwards.
_FIRST_ADDITION = 3  # the migrations before this one make the schema together
_INHERIT = """
        -- What this migration has made gets the owner and the grants of what was there.
        DECLARE
            made record;
            grantee text;
        BEGIN
            FOR made IN
                SELECT 'TABLE' AS kind, c.oid::regclass::text AS name, c.relowner AS owner, 'SELECT' AS privilege, model.relowner AS model_owner, model.relacl AS acl
                FROM pg_class c, pg_class model WHERE model.oid = '@literal@.workflow_checkpoint'::regclass AND c.relnamespace = model.relnamespace
                    AND (SELECT root.relname FROM pg_class root WHERE root.oid = coalesce(pg_partition_root(c.oid), c.oid)) = ANY ('{{{relations}}}')
                UNION ALL
                SELECT 'FUNCTION', p.oid::regprocedure::text, p.proowner, 'EXECUTE', model.proowner, model.proacl
                FROM pg_proc p, pg_proc model WHERE model.oid = '@literal@.workflow_record_v1'::regproc AND p.pronamespace = model.pronamespace
                    AND p.proname = ANY ('{{{functions}}}')
            LOOP
                IF made.owner <> made.model_owner THEN
                    EXECUTE format('ALTER %s %s OWNER TO %s', made.kind, made.name, made.model_owner::regrole);
                END IF;
                FOR grantee IN
                    SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END FROM aclexplode(made.acl) AS a
                    WHERE a.privilege_type = made.privilege AND a.grantee <> made.model_owner
                LOOP
                    EXECUTE format('GRANT %s ON %s %s TO %s', made.privilege, made.kind, made.name, grantee);
                END LOOP;
            END LOOP;
        END;
"""  # noqa: E501 - this text is printed as part of the schema
# Citus needs one connection to each node for a transaction that changes both tables and functions.
# And it would warn of each object that stays on the coordinator.
_CITUS_SETTINGS = """SET LOCAL citus.multi_shard_modify_mode = 'sequential';
SET LOCAL client_min_messages = error;
"""
_ON_CITUS = """DO $migration$
BEGIN
    PERFORM set_config('lock_timeout', '3s', true), pg_advisory_xact_lock(7041988311);
    PERFORM FROM pg_catalog.pg_namespace LIMIT 0;
    IF to_regclass('pg_catalog.pg_dist_partition') IS NULL THEN
        RAISE EXCEPTION 'this needs the extension citus in this database, on a coordinator';
    END IF;
{body}END $migration$;
"""
_DROPPED = "@dropped@"  # see citus/functions.sql
_SPREAD = "@spread@"  # the names of the tables that have shards: see citus/tables.sql
_RETURNS_VIEW = re.compile(
    r"CREATE (?:OR REPLACE )?FUNCTION @schema@\.(\w+)\([^)]*\)\s+"
    r"RETURNS SETOF @schema@\.workflow_overview .*?\$durable\$;",
    re.DOTALL,
)
_RESTORE = "IF to_regproc('@literal@.{name}') IS NULL THEN\n{definition}\nEND IF;\n"
_DISTRIBUTED = ("tables", "anchor", "functions", "coordinator")
_UNDISTRIBUTED = ("anchor", "undistributed")
_MADE_ON_CITUS = re.compile(r"CREATE (?:OR REPLACE )?(TABLE|FUNCTION) @schema@\.(\w+)")


def migrations() -> list[tuple[int, str, str]]:
    """Returns number, name and text of every migration, in order."""
    files = resources.files("durable_postgres") / "migrations"
    found = sorted(file.name for file in files.iterdir() if file.name.endswith(".sql"))
    return [(int(name[:4]), name, (files / name).read_text("utf-8")) for name in found]


def made(*kinds: str) -> list[str]:
    """Returns the names of all tables, views or functions that the migrations make."""
    return [name for _, _, body in migrations() for name in _made_by(body, *kinds)]


def _made_by(body: str, *kinds: str) -> list[str]:
    return [name for kind, name in _MADE.findall(body) if kind.lower() in kinds]


def printed(schema: str = "public", *, partitions: int = 0, layout: LayoutName = "plain") -> str:
    """Returns the SQL that creates or upgrades a schema, including one of data format 1.

    `partitions` splits each large table into that many, by workflow. `layout="citus"` distributes
    them, with the rows that they have; that script is a transaction.

    Raises: `Misconfigured` if both are given.
    """
    from durable_postgres._compat import format1

    check_layout(layout)
    migration = format1.around(_missing(schema, partitions), schema, partitions)
    if layout == "plain":
        return migration
    if partitions:
        raise Misconfigured("the Citus layout takes no partitions: its shards divide the tables")
    check_schema_name(schema)
    return f"BEGIN;\n{_CITUS_SETTINGS}{migration}{_on_citus(schema, _DISTRIBUTED)}COMMIT;\n"


def printed_for_coordinator(schema: str = "public") -> str:
    """Returns the SQL that makes transactional steps atomic for a plain schema on Citus."""
    return f"BEGIN;\n{_CITUS_SETTINGS}{_on_citus(schema, _UNDISTRIBUTED)}COMMIT;\n"


def _on_citus(schema: str, files: tuple[str, ...]) -> str:
    """Returns the statement that applies files of the folder `citus`."""
    body = "\n".join(script(name) for name in files)
    spread = ",".join([*tables("distributed"), *tables("replicated")])
    body = body.replace(_SPREAD, f"'{{{spread}}}'")
    existing = {*made("function")}
    added = [(kind, name) for kind, name in _MADE_ON_CITUS.findall(body) if name not in existing]
    functions = [name for kind, name in added if kind == "FUNCTION"]
    if _DROPPED in body:
        definitions = _droppable_functions()
        restoring = (
            _RESTORE.format(name=name, definition=one) for name, one in definitions.items()
        )
        body = body.replace(_DROPPED, "".join(restoring))
        functions += definitions
    body += _INHERIT.format(
        relations=",".join(name for kind, name in added if kind == "TABLE"),
        functions=",".join(functions),
    )
    return rendered(_ON_CITUS.format(body=body), schema)


def _droppable_functions() -> dict[str, str]:
    """Returns the latest definition of each function that depends on a view's row type."""
    bodies = "".join(body for _, _, body in migrations())
    return {found.group(1): found.group() for found in _RETURNS_VIEW.finditer(bodies)}


def _missing(schema: str, partitions: int = 0) -> str:
    """Returns the statement that applies all missing migrations."""
    parts = [
        _PART.format(version=version, name=name, body=_completed(version, body, partitions))
        for version, name, body in migrations()
    ]
    return rendered(_MIGRATION.format(parts="".join(parts)), schema)


def _completed(version: int, body: str, partitions: int) -> str:
    """Returns a migration with its partitions, and with the privileges on what it adds."""
    if version >= _FIRST_ADDITION:
        relations = ",".join(_made_by(body, "table", "view"))
        functions = ",".join(_made_by(body, "function"))
        body += _INHERIT.format(relations=relations, functions=functions)
    return _partitioned(body, partitions) if partitions else body


def rendered(body: str, schema: str) -> str:
    """Returns a text with the schema's names in their places.

    Raises: `SchemaMismatch` for a name that cannot be one.
    """
    if not schema or any(
        part in schema for part in ("$durable$", "$migration$", "$format1$", "\0")
    ):
        raise SchemaMismatch(f"{schema!r} cannot be the name of a schema")
    name = quoted(schema)
    lock = int.from_bytes(hashlib.blake2b(schema.encode(), digest_size=7).digest())
    # One pass: the name may hold what looks like another mark.
    marks = {
        "@schema@": name,
        "@literal@": name.replace("'", "''"),
        "@lock@": str(lock),
        "@owner@": _OWNER,
    }
    return re.sub("|".join(marks), lambda mark: marks[mark.group()], body)


def _partitioned(body: str, partitions: int) -> str:
    """Returns a migration whose marked tables are partitioned by hash of the workflow."""

    def table(found: re.Match[str]) -> str:
        name, columns, storage = found.group(1), found.group(2), found.group(3) or ""
        lines = [f"CREATE TABLE @schema@.{name} ({columns}) PARTITION BY HASH (workflow);"]
        for part in range(partitions):
            bounds = f"FOR VALUES WITH (MODULUS {partitions}, REMAINDER {part})"
            lines.append(
                f"CREATE TABLE @schema@.{name}_{part} PARTITION OF @schema@.{name} "
                f"{bounds}{storage};"
            )
        return "\n".join(lines)

    return _TABLE.sub(table, body)


async def prepare(
    connections: Connections,
    *,
    create: bool,
    layout: LayoutName | None = None,
    single_node: bool = False,
) -> Layout:
    """Creates or completes the schema, or verifies it, and returns its layout.

    Raises: `SchemaMismatch`, saying what is missing or newer.
    """
    await connections.connect()
    await connections.compare()
    schema = await connections.located()
    await _upgrade_format1(connections, schema, create=create)
    until = time.monotonic() + PATIENCE
    while True:
        try:
            found = await _bring_up_to_date(
                connections, schema, layout, create=create, single_node=single_node
            )
            if create and found.can_be_anchored:
                return await _anchored(connections, found)
            return found
        except LockNotAvailable as error:
            if time.monotonic() > until:
                raise SchemaMismatch(
                    f"schema {schema!r} could not be checked or upgraded within {PATIENCE:.0f} s: "
                    "a transaction that is open holds its tables"
                ) from error
        except (InsufficientPrivilege, ReadOnlySqlTransaction) as error:
            raise _not_permitted(schema, layout, error) from error
        except (DuplicateTable, DuplicateObject, DuplicateFunction, UndefinedColumn) as error:
            raise SchemaMismatch(
                f"schema {schema!r} has an object of the same name that is not durable's: choose "
                f"another schema with schema= ({error})"
            ) from error
        await asyncio.sleep(0.5)


async def _bring_up_to_date(
    connections: Connections,
    schema: str,
    wanted: LayoutName | None,
    *,
    create: bool,
    single_node: bool,
) -> Layout:
    """Applies what is missing, if `create` allows it, and verifies the schema."""
    async with transaction(connections, READING, "the check of the schema") as connection:
        layout = await Layout.read(fetching(connection), schema)
        version, _ = await _version(connection, schema)
        await layout.verify_plain(fetching(connection))
        await layout.check_wanted(fetching(connection), wanted, exists=version > 0)
        if single_node:
            layout.check_single_node(wanted)
        is_behind = version < migrations()[-1][0]
        if not create or not (is_behind or await layout.is_outdated(fetching(connection), version)):
            await _verify(connection, layout, wanted)
            return layout
    async with transaction(connections, MIGRATING, "the migration") as connection:
        migration = _missing(schema, await _partitions(connection, schema))
        if wanted == "citus" or layout.is_distributed:
            migration = _CITUS_SETTINGS + migration + _on_citus(schema, _DISTRIBUTED)
        await apply(connection, migration)
        layout = await Layout.read(fetching(connection), schema)
        await _verify(connection, layout, wanted)
        return layout


async def _anchored(connections: Connections, layout: Layout) -> Layout:
    """Makes transactional steps atomic on a Citus coordinator; if that fails, they stay refused."""
    try:
        async with transaction(connections, MIGRATING, "the migration") as connection:
            await apply(connection, _CITUS_SETTINGS + _on_citus(layout.schema, _UNDISTRIBUTED))
            return await Layout.read(fetching(connection), layout.schema)
    except LockNotAvailable:
        raise
    except psycopg.Error as error:
        when = "" if layout.is_exposed else "once Citus has a worker node: "
        log.warning("%s%s (this role could not: %s)", when, layout.exposure, error)
        return layout


def _not_permitted(schema: str, layout: LayoutName | None, error: psycopg.Error) -> SchemaMismatch:
    """Returns the error for a role or a server that cannot create or upgrade the schema."""
    said = f"schema {schema!r} has to be created or upgraded ({error.diag.message_primary})"
    if isinstance(error, ReadOnlySqlTransaction):
        return SchemaMismatch(f"{said}: open the store once on a server that accepts writes")
    option = " --layout=citus" if layout == "citus" else ""
    return SchemaMismatch(
        f"{said}. Either grant this role CREATE on the schema (on the database, if the schema is "
        "missing), or have the owner run `python -m durable_postgres schema "
        f"{shlex.quote(schema)}{option} | psql -v ON_ERROR_STOP=1 -d DATABASE` and grant this "
        "role USAGE on the schema, SELECT on its tables and EXECUTE on its functions"
    )


async def exposure(connection: Connection, schema: str) -> str | None:
    """Returns a warning with its remedy if every role may change workflows."""
    exposed = await fetched(connection, _sql.EXPOSED.encode(), (schema, made("function")))
    if not exposed:
        return None
    names = ", ".join(f"{quoted(schema)}.{name}" for (name,) in exposed)
    return (
        f"PUBLIC may execute {len(exposed)} of the functions that change and delete workflows, as "
        "after `pg_restore --no-acl`: grant EXECUTE to the roles that need it, and run as the "
        f"owner: REVOKE ALL ON FUNCTION {names} FROM PUBLIC"
    )


async def _upgrade_format1(connections: Connections, schema: str, *, create: bool) -> None:
    """Migrates or refuses the tables of the first release.

    Their version number does not tell them from the current ones.
    """
    async with transaction(connections, READING, "the check of the schema") as connection:
        found = await fetched(connection, _sql.FORMAT1.encode(), (schema,))
    if not found:
        return
    from durable_postgres._compat import format1

    old = format1.OldSchema.from_rows(found)
    if not create:
        raise old.error()
    await format1.Migration(connections, old).run()


async def apply(connection: Connection, migration: str) -> None:
    """Runs a migration in the open transaction."""
    # One statement, and it may take longer. The tests check its functions: here that would take
    # time.
    await connection.execute(
        "SET LOCAL statement_timeout = 0; SET LOCAL check_function_bodies = off", prepare=False
    )
    await connection.execute(migration.encode())


@asynccontextmanager
async def transaction(
    connections: Connections, seconds: float, what: str
) -> AsyncGenerator[Connection]:
    """Lends a connection in a transaction that may take so many seconds. [ANY-ENDS]"""
    async with (
        connections.connection() as connection,
        connections.answering(connection, seconds, what),
        connection.transaction(),
    ):
        await connection.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        await connection.execute("SET LOCAL lock_timeout = '3s'")
        yield connection


async def _partitions(connection: Connection, schema: str) -> int:
    """Returns the number of partitions that the schema's large tables have, or zero."""
    table = f"{quoted(schema)}.workflow_checkpoint"
    ((count,),) = await fetched(connection, _sql.PARTITIONS.encode(), (table,))
    return number(count)


async def _version(connection: Connection, schema: str) -> tuple[int, int]:
    """Returns the schema's version (zero for none), and the oldest whose code works on it."""
    table = f"{quoted(schema)}.workflow_schema"
    try:
        ((readable,),) = await fetched(
            connection, b"SELECT has_table_privilege(to_regclass(%s), 'SELECT')", (table,)
        )
    except InsufficientPrivilege as error:
        raise SchemaMismatch(
            f"schema {schema!r} cannot be used by this role: grant USAGE on it"
        ) from error
    if readable is None:
        return 0, 0
    if not readable:
        raise SchemaMismatch(
            f"schema {schema!r} cannot be used by this role: grant SELECT on its tables and "
            "EXECUTE on its functions"
        )
    ((version, oldest),) = await fetched(
        connection,
        _sql.VERSION.replace("{schema}", quoted(schema).replace("%", "%%") + ".").encode(),
        (),
    )
    assert isinstance(version, int)
    assert isinstance(oldest, int)
    return version, oldest


async def _verify(connection: Connection, layout: Layout, wanted: LayoutName | None) -> None:
    schema = layout.schema
    known, (version, oldest), where = (
        migrations()[-1][0],
        await _version(connection, schema),
        f"schema {schema!r}",
    )
    option = " --layout=citus" if layout.is_distributed or wanted == "citus" else ""
    command = f"python -m durable_postgres schema {shlex.quote(schema)}{option}"
    missing = f"apply what `{command}` prints"
    if version == 0:
        raise SchemaMismatch(
            f"{where} has no durable tables. If they are in another schema, name it with "
            f"schema=NAME, or --option schema=NAME in the CLI. To create them here, {missing}"
        )
    if version < known:
        raise SchemaMismatch(
            f"{where} has version {version} of the schema, and this code needs {known}: {missing}"
        )
    if oldest > known:
        raise SchemaMismatch(
            f"{where} has version {version}, and this code knows {known}: upgrade durable-postgres"
        )
    ((encoding,),) = await fetched(connection, b"SELECT current_setting('server_encoding')", ())
    if encoding != "UTF8":
        raise SchemaMismatch(f"the database has the encoding {encoding}, and the store needs UTF8")
    names = {
        "schema": schema,
        "quoted": quoted(schema),
        "tables": made("table", "view"),
        "functions": made("function"),
    }
    await layout.verify_functions(fetching(connection))
    lacking = await fetched(connection, _sql.LACKING.encode(), names)
    if lacking:
        raise SchemaMismatch(
            f"{where} cannot be used by this role: "
            + "; ".join(f"{name}: {what}" for name, what in lacking)
        )
    await layout.verify_distributed(fetching(connection), version)
    if (warning := await exposure(connection, schema)) is not None:
        log.warning("%s", warning)
