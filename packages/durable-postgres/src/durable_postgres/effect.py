"""What this store can commit beside a record: the application's own statements, in the same transaction."""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import asynccontextmanager, contextmanager
from datetime import timedelta
from typing import TypeAlias, TypeVar

import psycopg
from psycopg import AsyncConnection, AsyncCursor
from psycopg.abc import PQGen
from psycopg.adapt import AdaptersMap
from psycopg.rows import TupleRow, tuple_row

from durable_core.codec import Coding
from durable_core.contract import Pass
from durable_core.errors import Fenced, Misconfigured
from durable_postgres import sql
from durable_postgres._coding import span, text
from durable_postgres._connection import ANSWER, Connections
from durable_postgres._driver import Connection, undone

SqlEffect: TypeAlias = Callable[[AsyncCursor[TupleRow]], Awaitable[object]]
"""An async function that is handed a cursor in an open transaction, and gives what is recorded.

It must not end the transaction: a COMMIT, a PREPARE TRANSACTION or a ROLLBACK in it fails, and undoes what it did. So does SET
CONSTRAINTS ALL IMMEDIATE. Where it catches an error of the database it needs a savepoint around the statement:
`async with cursor.connection.transaction(): …`. Cursor and connection can be used no more once it has returned.
"""

RV = TypeVar("RV")
FENCED, _ENDED, _RECORDED = "DU002", "DU003", "DU004"
_GO_ON, _THERE = "0", "1"
_COMMIT = 30.0  # seconds that the commit may take, with the locks that it waits for: else the work of the effect is lost


class _Guest(AsyncConnection[TupleRow]):
    """A connection as an effect sees it. It ends with the effect; the one beneath goes back to the pool. [CKP-TRANSACT-OWN]"""

    def __init__(self, beneath: Connection) -> None:
        handlers = beneath.pgconn.notice_handler, beneath.pgconn.notify_handler
        super().__init__(beneath.pgconn, tuple_row)
        beneath.pgconn.notice_handler, beneath.pgconn.notify_handler = handlers  # they stay those of the application
        self.prepare_threshold = None  # the connection beneath counts the names of prepared statements
        self.cursor_factory = beneath.cursor_factory
        self._beneath = beneath
        self.over: bool = False

    @property
    def closed(self) -> bool:
        return self.over or super().closed

    @property
    def adapters(self) -> AdaptersMap:
        return self._beneath.adapters

    async def wait(self, gen: PQGen[RV], interval: float = 0.1, timeout: float | None = None) -> RV:
        """Everything that a connection or a cursor does goes through here."""
        if self.over:
            raise psycopg.OperationalError("the effect has returned, and its connection is somebody else's now")
        return await super().wait(gen, interval, timeout)


@asynccontextmanager
async def _lent(connection: Connection) -> AsyncGenerator[AsyncCursor[TupleRow]]:
    """Lends a cursor until the block ends. After that nobody can use it, not even tasks that the effect left running."""
    guest = _Guest(connection)
    try:
        yield guest.cursor(row_factory=tuple_row)
    finally:
        guest.over = True
        try:
            if guest.lock.locked():
                async with asyncio.timeout(ANSWER), guest.lock:
                    pass  # a statement that is under way ends first
        except TimeoutError:
            await connection.close()


async def transact(connections: Connections, coding: Coding[str], holder: Pass, key: str, effect: SqlEffect) -> object:
    """Applies an effect and records its result in one commit, or does neither; returns what is stored. [CKP-TRANSACT-ATOMIC]"""
    if not callable(effect):
        raise Misconfigured(f"transact on Postgres takes an async function of a cursor, and not {type(effect).__name__}")
    workflow, token = holder.workflow, holder.token
    await connections.located()  # the first time this needs a connection, and the pool may have only one
    try:
        async with connections.connection() as connection:
            try:
                state, stored, role = await _begin(connections, connection, (workflow, token, key))
                if state == _THERE:
                    await connection.commit()  # it was a sign of life
                    return coding.decode(workflow, key, stored)
                if state != _GO_ON:
                    raise Fenced(workflow, token, key)
                with _explained(workflow, key):
                    began = time.monotonic()
                    async with _lent(connection) as cursor:
                        value = await _applied(effect, cursor)
                    took = timedelta(seconds=time.monotonic() - began)
                    encoded, value = coding.encode(workflow, key, value)
                    # Record and commit are one message, in the role that was set before the effect ran.
                    await connections.ask(connection, sql.TRANSACTED, (role, workflow, token, key, encoded, span(took)), _COMMIT)
                return value
            finally:
                await undone(connection)
    except psycopg.Error as error:
        if error.sqlstate not in (FENCED, _RECORDED):
            raise
    # The effect is undone: somebody else took the workflow or recorded the key, and may have deleted it since.
    for (other,) in await connections.call(sql.RECORDED, (workflow, key, token)):
        return coding.decode(workflow, key, text(other))
    raise Fenced(workflow, token, key)


async def _begin(connections: Connections, connection: Connection, params: tuple[object, ...]) -> tuple[str, ...]:
    """Begins the transaction and asks for the fence and for what is recorded, in one message."""
    result, encoding = await connections.ask(connection, sql.TRANSACT, params, ANSWER), connection.info.encoding
    return tuple((result.get_value(0, column) or b"").decode(encoding) for column in range(3))


async def _applied(effect: SqlEffect, cursor: AsyncCursor[TupleRow]) -> object:
    """Applies an effect. Raises: `Misconfigured` for a plain function, which could not have waited for the database."""
    made = effect(cursor)
    if not inspect.isawaitable(made):
        raise Misconfigured(f"transact on Postgres takes `async def effect(cursor)`, and {effect!r} gave {type(made).__name__}")
    return await made


@contextmanager
def _explained(workflow: str, key: str) -> Generator[None]:
    """Turns the database errors of an effect that misused its transaction into `Misconfigured`."""
    what = f"the effect {key!r} of workflow {workflow!r}"
    try:
        yield
    except psycopg.errors.InFailedSqlTransaction as error:
        raise Misconfigured(
            f"{what} went on after an error of the database, which undid it all: do not catch that error"
        ) from error
    except psycopg.Error as error:
        if error.sqlstate != _ENDED and not (error.sqlstate == "23503" and error.diag.table_name == "workflow_guard"):
            raise
        raise Misconfigured(f"{what} tried to end its transaction, which is the store's; it is undone") from error
