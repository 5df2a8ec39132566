"""An application on a blocking connection, for the cases of `Host`."""

import sqlite3
from collections.abc import Generator
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg
from psycopg.rows import TupleRow


class PsycopgApplication:
    """Counts with a statement. psycopg begins each transaction by itself."""

    def __init__(self, connection: psycopg.Connection[TupleRow], add: bytes) -> None:
        self.connection = connection
        self._add = add

    def add(self, counter: str, /) -> None:
        self.connection.execute(self._add, (counter,))

    def commit(self) -> None:
        self.connection.commit()

    def rollback(self) -> None:
        self.connection.rollback()


@contextmanager
def on_postgres(url: str, add: bytes) -> Generator[PsycopgApplication]:
    with closing(psycopg.connect(url, prepare_threshold=None)) as connection:
        connection.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
        yield PsycopgApplication(connection, add)


class Sqlite3Application:
    """Counts with a statement, and begins each transaction without a lock, as ORMs do."""

    def __init__(self, connection: sqlite3.Connection, add: str) -> None:
        self.connection = connection
        self._add = add
        connection.execute("BEGIN")

    def add(self, counter: str, /) -> None:
        self.connection.execute(self._add, (counter,))

    def commit(self) -> None:
        self.connection.commit()
        self.connection.execute("BEGIN")

    def rollback(self) -> None:
        self.connection.rollback()
        self.connection.execute("BEGIN")


@contextmanager
def on_sqlite(path: Path, add: str) -> Generator[Sqlite3Application]:
    with closing(sqlite3.connect(path, isolation_level=None, check_same_thread=False)) as opened:
        yield Sqlite3Application(opened, add)
