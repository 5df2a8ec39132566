"""Statements on Postgres, through psycopg, which is imported only for them."""

import math
import selectors
from collections.abc import Iterator
from contextlib import closing

lazy from psycopg.pq.abc import PGconn, PGresult

_SECONDS = 30.0


class QueryError(Exception):
    """The server refused a statement.

    Args:
        sqlstate: its five letters.
        message: its words.
    """

    def __init__(self, sqlstate: str, message: str) -> None:
        super().__init__(sqlstate, message)
        self.sqlstate, self.message = sqlstate, message

    def __str__(self) -> str:
        return f"{self.message} ({self.sqlstate})"


def query(url: str, sql: str, seconds: float = _SECONDS) -> list[list[str | None]]:
    """Runs statements on a connection of its own, and returns their rows as text.

    Raises:
        QueryError: the server refused a statement.
        OSError: it refused or lost the connection, or was silent for so many seconds.
        ImportError: psycopg is not installed.
    """
    try:
        import psycopg
    except ImportError as error:
        raise ImportError(
            "a test server for Postgres needs psycopg: install the extra `servers` of "
            "durable-conformance, or psycopg[binary]"
        ) from error
    try:
        connection = psycopg.connect(
            url, autocommit=True, connect_timeout=math.ceil(seconds), client_encoding="UTF8"
        )
        # A plain `with connection` would roll back, and wait for a server that may be paused.
        with closing(connection):
            results = list(_results(connection.pgconn, sql, seconds))
    except psycopg.errors.ConnectionTimeout as error:
        raise TimeoutError(str(error)) from error
    except psycopg.OperationalError as error:
        raise ConnectionError(str(error)) from error
    return [row for result in results for row in _rows(result)]


def _results(connection: PGconn, sql: str, seconds: float) -> Iterator[PGresult]:
    """Yields the result of each statement. A cursor would wait forever for a paused server."""
    from psycopg.pq import ExecStatus

    connection.nonblocking = 0  # so that all of the text is sent
    connection.send_query(sql.encode())
    with selectors.DefaultSelector() as selector:
        selector.register(connection.socket, selectors.EVENT_READ)
        while True:
            while connection.is_busy():
                if not selector.select(seconds):
                    raise TimeoutError(f"Postgres has not answered within {seconds:g} s")
                connection.consume_input()
            result = connection.get_result()
            if result is None:
                return
            if result.status in (ExecStatus.COPY_IN, ExecStatus.COPY_OUT):
                raise ValueError("query cannot COPY from STDIN or to STDOUT: use psycopg for that")
            yield result


def _rows(result: PGresult) -> list[list[str | None]]:
    from psycopg.errors import Diagnostic
    from psycopg.pq import ExecStatus

    if result.status == ExecStatus.FATAL_ERROR:
        found = Diagnostic(result)
        if found.sqlstate is None or found.severity_nonlocalized != "ERROR":
            raise ConnectionError(result.get_error_message())
        raise QueryError(found.sqlstate, found.message_primary or "")
    columns = range(result.nfields)
    return [
        [_text(result.get_value(row, column)) for column in columns]
        for row in range(result.ntuples)
    ]


def _text(value: bytes | None) -> str | None:
    return None if value is None else value.decode()
