"""The application's indexes, triggers, views and foreign keys on the tables of format 1."""

import sqlite3
from collections.abc import Mapping, Set
from typing import NamedTuple

from durable_sqlite._schema import unmigrated

_OBJECTS = (
    "SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY rowid"
)
_COLUMNS = "SELECT name FROM pragma_table_xinfo(?)"
_WRITABLE_COLUMNS = "SELECT name FROM pragma_table_info(?)"
# Without a column, a foreign key refers to the primary key.
_REFERS_TO_SEQ = """
SELECT 1 FROM pragma_foreign_key_list(?)
WHERE lower("table") = 'workflow_checkpoint' AND lower(ifnull("to", 'seq')) = 'seq'
"""


class SchemaObject(NamedTuple):
    """A row of `sqlite_schema`."""

    kind: str
    name: str
    table: str
    definition: str


class Dependents:
    """Keeps the application's objects while tables are replaced, or names those it cannot keep.

    `columns` has the columns of each table of the store. The store's own indexes must be dropped
    already.
    """

    def __init__(
        self, connection: sqlite3.Connection, path: str, columns: Mapping[str, Set[str]]
    ) -> None:
        self._connection, self._path, self._columns = connection, path, columns
        self._objects = [SchemaObject._make(row) for row in connection.execute(_OBJECTS)]
        self._attached = [
            one for one in self._objects if one.kind != "table" and one.table.lower() in columns
        ]
        self._working = [
            (name, statement)
            for name, statement in self._uses()
            if self._error_of(statement) is None
        ]

    def detach(self) -> None:
        """Drops the indexes and triggers on the store's tables.

        Raises: `SchemaMismatch` for what would be lost.
        """
        lost = [
            f"column {table}.{column} (the store does not know it)"
            for table, known in self._columns.items()
            for (column,) in self._connection.execute(_COLUMNS, (table,)).fetchall()
            if column not in known
        ]
        lost += [
            f"the foreign key of table {one.name} (refer to workflow and key instead of seq)"
            for one in self._objects
            if one.kind == "table"
            and self._connection.execute(_REFERS_TO_SEQ, (one.name,)).fetchall()
        ]
        self._refuse(lost)
        for one in self._attached:
            self._connection.execute(f"DROP {one.kind} {_quoted(one.name)}")

    def attach(self) -> None:
        """Creates the application's indexes and triggers again, on the new tables.

        Raises: `SchemaMismatch` for what worked before and does not now.
        """
        broken: dict[str, str] = {}
        for one in self._attached:
            if (error := self._error_of(one.definition)) is not None:
                broken[f"{one.kind} {one.name}"] = error
        for name, statement in self._working:
            # `sqlite3` caches statements by their text, and SQLite does not compile an EXPLAIN
            # again when the schema changes.
            if (error := self._error_of(statement + " -- again")) is not None:
                broken[name] = error
        self._refuse([f"{name} ({error})" for name, error in broken.items()])

    def _uses(self) -> list[tuple[str, str]]:
        """Returns statements that compile each view and trigger without running it.

        SQLite checks a view or a trigger only when it compiles a statement that uses it.
        """
        uses: list[tuple[str, str]] = []
        for one in self._objects:
            table = _quoted(one.table)
            if one.kind == "view":
                uses.append((f"view {one.name}", f"EXPLAIN SELECT * FROM {table}"))
            elif one.kind == "trigger":
                names = [
                    other.name
                    for other in self._objects
                    if other.kind == "trigger" and other.table == one.table
                ]
                uses += [
                    (f"trigger {' or '.join(names)}", f"EXPLAIN {write}")
                    for write in self._writes(one.table)
                ]
        return uses

    def _writes(self, table: str) -> list[str]:
        """Returns statements that fire all triggers of a table or view."""
        try:
            columns = [
                _quoted(name)
                for (name,) in self._connection.execute(_WRITABLE_COLUMNS, (table,))
                if name != "seq"
            ]
        except sqlite3.OperationalError:  # a view that needs a function of the application
            return []
        name = _quoted(table)
        updates = [f"UPDATE {name} SET {column} = NULL" for column in columns]
        return [f"INSERT INTO {name} DEFAULT VALUES", f"DELETE FROM {name}", *updates]

    def _error_of(self, statement: str) -> str | None:
        try:
            self._connection.execute(statement).fetchall()
        except sqlite3.Error as error:
            if error.sqlite_errorcode & 0xFF not in (
                sqlite3.SQLITE_ERROR,
                sqlite3.SQLITE_CONSTRAINT,
            ):
                raise
            return str(error)
        return None

    def _refuse(self, obstacles: list[str]) -> None:
        if obstacles:
            raise unmigrated(
                self._path,
                f"the migration cannot keep {', '.join(obstacles)}",
                "change or drop that",
            )


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
