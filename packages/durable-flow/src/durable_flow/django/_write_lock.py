"""Makes the queries of steps wait for SQLite's write lock."""

from collections.abc import Callable
from functools import partial

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from durable_flow._bridge.contention import execute_on_sqlite


def wait_for_write_locks() -> None:
    """Makes the calling thread's SQLite connections wait for the write lock. It opens none."""
    for alias in connections:
        try:
            connection = connections[alias]
        except ImproperlyConfigured:  # its driver is missing, so no step can use it
            continue
        if connection.vendor == "sqlite":
            connection.execute_wrappers.append(partial(_execute, connection))


def _execute(
    connection: BaseDatabaseWrapper,
    execute: Callable[..., object],
    statement: str,
    values: object,
    many: bool,
    context: object,
) -> object:
    return execute_on_sqlite(
        str(connection.settings_dict["NAME"]),
        connection.connection,
        statement,
        partial(execute, statement, values, many, context),
        # A failed `executemany` in autocommit may have written some of its rows.
        is_repeatable=not many,
    )
