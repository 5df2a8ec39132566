"""The application's connections, of sqlite3 or aiosqlite, behind one interface."""

import sqlite3
from collections.abc import Awaitable, Callable
from typing import cast

from durable_core.backend.drivers import driver_connection, is_of_orm, name_of_type, package_of
from durable_core.errors import Misconfigured


class Borrowed:
    """A connection of the application, with access to its thread.

    Raises: `Misconfigured` for anything but a SQLite connection.
    """

    def __init__(self, driver: object, *, of_orm: bool = False) -> None:
        self._in_its_thread: Callable[[Callable[[], object]], Awaitable[object]] | None = None
        if package_of(driver) == "aiosqlite":
            # aiosqlite has no public way to run a function in its connection's thread.
            self._in_its_thread = getattr(driver, "_execute", None)
            driver = getattr(driver, "_conn", driver)
        if not isinstance(driver, sqlite3.Connection):
            raise Misconfigured(
                "a SQLite store takes a connection of sqlite3 or aiosqlite, or of Django or "
                f"SQLAlchemy on one of these, not {name_of_type(driver)}"
            )
        self.connection: sqlite3.Connection = driver
        self._of_orm = of_orm

    @classmethod
    async def of(cls, connection: object) -> Borrowed:
        """Returns the connection on which the application has its transaction."""
        return cls(await driver_connection(connection), of_orm=is_of_orm(connection))

    async def run[T](self, call: Callable[[], T]) -> T:
        """Calls a function in the connection's thread."""
        if self._in_its_thread is None:
            return self.with_plain_text(call)
        # The cast holds because aiosqlite returns the result of `call`.
        return cast("T", await self._in_its_thread(lambda: self.with_plain_text(call)))

    async def close(self) -> None:
        """Closes sqlite3's connection."""
        if self._in_its_thread is None:
            self.connection.close()
        else:
            await self._in_its_thread(self.connection.close)

    def with_plain_text[T](self, call: Callable[[], T]) -> T:
        """Calls a function in the current thread, with the connection's `text_factory` as `str`."""
        factory = self.connection.text_factory
        self.connection.text_factory = str
        try:
            return call()
        finally:
            self.connection.text_factory = factory

    def need_transaction(self) -> None:
        """Refuses a connection without an open transaction, or begins one for an ORM.

        Under an ORM, the driver would begin the transaction with the first write anyway.
        """
        connection = self.connection
        if connection.in_transaction:
            return
        if not self._of_orm or connection.isolation_level is None or connection.autocommit is True:
            raise Misconfigured(
                "joined() and transactional steps take a connection with a transaction open: "
                "execute BEGIN IMMEDIATE first, or turn the ORM's autocommit off"
            )
        connection.execute("BEGIN IMMEDIATE")
