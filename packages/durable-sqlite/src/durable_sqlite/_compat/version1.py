"""Works on a file of schema version 1 that may not be migrated: read-only, or `create=False`.

The tables that it lacks are read as empty, until somebody migrates it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from functools import cache

from durable_sqlite import _sql

_COLUMNS = {
    "workflow_asked": ("queue", "at"),
    "workflow_paused": ("queue",),
    "workflow_priority": ("workflow", "ahead", "queue", "due"),
    "workflow_tag": ("workflow", "name", "value"),
    "workflow_waiter": ("name", "ticket", "workflow", "queue", "since", "asks"),
}


def adapted(execute: Callable[..., sqlite3.Cursor]) -> Callable[..., sqlite3.Cursor]:
    """Returns an `execute` that reads the missing tables as empty."""

    def execute_adapted(statement: str, values: object = ()) -> sqlite3.Cursor:
        rewritten = _without_tables(statement)
        if rewritten != statement and execute(_sql.SCHEMA_VERSION).fetchall()[0][0] == 1:
            return execute(rewritten, values)
        return execute(statement, values)

    return execute_adapted


@cache
def _without_tables(statement: str) -> str:
    for table, columns in _COLUMNS.items():
        nulls = ", ".join(f"NULL AS {column}" for column in columns)
        statement = statement.replace(f"FROM {table}", f"FROM (SELECT {nulls} WHERE 0)")
    return statement
