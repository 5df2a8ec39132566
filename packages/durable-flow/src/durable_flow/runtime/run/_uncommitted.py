"""Warns of a checkpoint that is saved while writes through SQLAlchemy on Postgres are uncommitted.

A rollback would undo the writes and keep the checkpoint. The checkpoint is not refused, because it
may be about work outside the database.
"""

import sys
from typing import Protocol
from weakref import ref

from durable_core.backend.drivers import OpenTransactions
from durable_core.engines.failures import is_first, log
from durable_core.engines.stores import listen_to_statements


class _Transaction(Protocol):
    is_active: bool


def _is_active(noted: ref[_Transaction]) -> bool:
    transaction = noted()
    return transaction is not None and transaction.is_active


_writing: OpenTransactions[ref[_Transaction]] = OpenTransactions(_is_active)


def watch_writes() -> None:
    """Starts to track SQLAlchemy's writes, so only a process that uses checkpoints pays for it."""
    if "sqlalchemy.dialects.postgresql.base" in sys.modules:
        listen_to_statements("postgresql", "PGDialect", _note_statement)


def _note_statement(_cursor: object, statement: str, *args: object) -> None:
    if not statement.lstrip()[:6].upper().startswith(("INSERT", "UPDATE", "DELETE", "MERGE")):
        return
    # The last argument is SQLAlchemy's execution context.
    connection = getattr(args[-1], "root_connection", None)
    if connection is None or getattr(connection.connection.dbapi_connection, "autocommit", False):
        return
    if (transaction := connection.get_transaction()) is not None:
        _writing.add(ref(transaction))


def warn_of_uncommitted_writes(workflow: str, step: str) -> None:
    """Logs once for each kind of workflow, if the caller's open transaction has written."""
    watch_writes()
    if _writing and is_first("uncommitted", workflow.partition("/")[0]):
        log.warning(
            "%s: step %r calls checkpoint() before its transaction commits, so after a rollback "
            "the next attempt would skip those writes: call it after the commit",
            workflow,
            step,
        )
