"""Makes steps that use a blocking engine wait for SQLite's write lock, and for a full server."""

import sqlite3
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Literal

from sqlalchemy import Dialect, Engine, event
from sqlalchemy.engine.interfaces import DBAPICursor, ExecutionContext

from durable_flow._bridge.contention import connect_to_server, execute_on_sqlite
from durable_flow.sqlalchemy._rates import keeping_rates, note_full_server


@contextmanager
def covering_engines() -> Generator[None]:
    """Extends `waiting_for_databases` to all SQLAlchemy engines of the process."""
    with keeping_rates(), ExitStack() as stack:
        for name, listener in _LISTENERS.items():
            event.listen(Engine, name, listener)
            stack.callback(event.remove, Engine, name, listener)
        yield


def _later_listeners(dialect: Dialect, name: str) -> list[Callable[..., object]]:
    """Returns the listeners that SQLAlchemy skips, because this module's listener does the work."""
    listeners = list(getattr(dialect.dispatch, name))
    own = _LISTENERS[name]
    return [one for one in listeners[listeners.index(own) :] if one is not own]


def _connect(
    dialect: Dialect, record: object, args: Sequence[object], options: Mapping[str, object]
) -> object:
    if dialect.is_async:  # a wait would block the event loop
        return None

    def connect() -> object:
        for listener in _later_listeners(dialect, "do_connect"):
            if (connection := listener(dialect, record, args, options)) is not None:
                return connection
        return dialect.connect(*args, **options)

    return connect_to_server(connect, note_full_server)


def _execute(
    name: str, cursor: DBAPICursor, statement: str, values: object, context: ExecutionContext | None
) -> Literal[True] | None:
    if context is None or context.dialect.name != "sqlite":
        return None
    driver: object = getattr(cursor, "connection", None)
    if not isinstance(driver, sqlite3.Connection):
        return None
    dialect = context.dialect

    def execute() -> None:
        for listener in _later_listeners(dialect, name):
            if listener(cursor, statement, values, context):
                return
        getattr(dialect, name)(cursor, statement, values, context)

    file = str(context.root_connection.engine.url.database)
    # In autocommit, a failed `executemany` may have written some rows, so it cannot be repeated.
    is_one_commit = driver.isolation_level is not None or driver.in_transaction
    is_repeatable = name == "do_execute" or is_one_commit
    execute_on_sqlite(file, driver, statement, execute, is_repeatable=is_repeatable)
    return True


_LISTENERS: dict[str, Callable[..., object]] = {
    "do_connect": _connect,
    "do_execute": partial(_execute, "do_execute"),
    "do_executemany": partial(_execute, "do_executemany"),
}
