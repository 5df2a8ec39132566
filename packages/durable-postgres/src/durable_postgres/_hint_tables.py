"""The tables that say which worker has a workflow cached. They hold only hints.

A migration of the application may have dropped them. The schema command restores them, since
nothing is lost with their rows.
"""

import re
import shlex

from psycopg.errors import Error

NAMES = ("workflow_cached", "workflow_keeper")
ADDED_IN = 13


def restoring(migration: str) -> str:
    """Returns the statements that create the missing tables, from the text of their migration."""
    return "".join(
        f"IF to_regclass('@literal@.{name}') IS NULL THEN\n{_definition(name, migration)}END IF;\n"
        for name in NAMES
    )


def _definition(name: str, migration: str) -> str:
    statement = rf"^(?:CREATE UNLOGGED TABLE|COMMENT ON \w+) @schema@\.{name}\b.*?;\n"
    return "".join(re.findall(statement, migration, re.DOTALL | re.MULTILINE))


def remedy(schema: str) -> str:
    """Returns the advice for an error about a missing hint table."""
    return (
        f"{' and '.join(NAMES)} hold only hints. To restore them, run as their owner "
        f"`python -m durable_postgres schema {shlex.quote(schema)} | psql -v ON_ERROR_STOP=1 -d "
        "DATABASE`. If Alembic has dropped them, upgrade it to 1.18 or later"
    )


def with_remedy(error: Error, schema: str) -> Error:
    """Adds advice to an error about a missing hint table.

    The error keeps its class, so that a worker keeps polling until the table is restored.
    """
    message = error.diag.message_primary or ""  # no other field names the table
    if any(name in message for name in NAMES):
        return type(error)(f"{message}. {remedy(schema)}")
    return error
