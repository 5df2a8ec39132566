"""Refuses writes to a database that the commit of a step does not cover."""

import re
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from functools import partial
from typing import Never

from django.db import transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from durable_core.frozen import contextmanager

_COMMENTS = r"(\s|\(|--[^\n]*|/\*.*?\*/)*+"  # tracing tools put a comment first
_FLAGS = re.IGNORECASE | re.DOTALL
_TRANSACTION_CONTROL = re.compile(
    rf"{_COMMENTS}(BEGIN|SAVEPOINT|RELEASE|ROLLBACK|COMMIT)\b[^;]*;?\s*", _FLAGS
)
_READ = re.compile(
    rf"{_COMMENTS}(SELECT\b|VALUES\b|SHOW\b|EXPLAIN\b|DESCRIBE\b|SET\b|PRAGMA\b(?!.*=)"
    r"|WITH\b(?!.*\W(INSERT|(?<!FOR )UPDATE|DELETE|MERGE|REPLACE)\b(?!\s*\()))",
    _FLAGS,
)
_READ_ONLY_TRANSACTION = "25006"  # Postgres's SQLSTATE for a write in a read-only transaction
# These methods of drivers' cursors do not pass Django's `execute_wrapper`.
_OTHER_WRITERS = ("callproc", "copy_expert", "copy_from", "executescript")


class WriteGuard:
    """Calls `refuse` in place of a write on one connection.

    Postgres runs each statement in a read-only transaction, and so also refuses `COPY` and a
    function that writes. On other databases a statement has to begin like a query.
    """

    def __init__(self, connection: BaseDatabaseWrapper, refuse: Callable[[], Never]) -> None:
        self._connection = connection
        self._refuse = refuse
        self._open_cursor = connection.cursor
        self._is_postgres = connection.vendor == "postgresql"

    @contextmanager
    def installed(self) -> Generator[None]:
        """Guards the connection, and does not connect."""
        attributes = vars(self._connection)
        # Django's test cases and debug tools may have patched `cursor` already.
        earlier = attributes.get("cursor")
        attributes["cursor"] = self._cursor
        try:
            with self._connection.execute_wrapper(self._execute):
                yield
        finally:
            del attributes["cursor"]
            if earlier is not None:
                attributes["cursor"] = earlier

    def _cursor(self) -> object:
        cursor = self._open_cursor()
        for name in _OTHER_WRITERS:
            if hasattr(cursor, name):
                setattr(cursor, name, partial(self._call, getattr(cursor, name)))
        if hasattr(cursor, "copy"):
            vars(cursor)["copy"] = partial(self._copy, cursor.copy)
        return cursor

    def _execute(self, execute: Callable[..., object], statement: object, *rest: object) -> object:
        text = statement if isinstance(statement, str) else ""
        if _TRANSACTION_CONTROL.fullmatch(text) or (not self._is_postgres and _READ.match(text)):
            return execute(statement, *rest)
        return self._call(execute, statement, *rest)

    def _call(self, method: Callable[..., object], /, *args: object, **kwargs: object) -> object:
        with self._read_only():
            return method(*args, **kwargs)

    @contextmanager
    def _copy(
        self,
        copy: Callable[..., AbstractContextManager[object]],
        /,
        *args: object,
        **kwargs: object,
    ) -> Generator[object]:
        with self._read_only(), copy(*args, **kwargs) as copying:
            yield copying

    @contextmanager
    def _read_only(self) -> Generator[None]:
        """Runs the block read-only on Postgres. Other databases cannot, so the call is refused."""
        if not self._is_postgres:
            self._refuse()
        try:
            # Use a transaction, and not a session setting, which a pooler would pass on to other
            # clients.
            with transaction.atomic(using=self._connection.alias):
                with self._connection.connection.cursor() as cursor:
                    cursor.execute("SET TRANSACTION READ ONLY")
                yield
        except Exception as error:
            if _READ_ONLY_TRANSACTION in (_sqlstate(error), _sqlstate(error.__cause__)):
                self._refuse()
            raise


def _sqlstate(error: BaseException | None) -> object:
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
