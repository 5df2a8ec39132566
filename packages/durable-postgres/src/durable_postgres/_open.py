"""A store from a URL, with a pool of its own."""

from __future__ import annotations

import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import cached_property
from typing import Self, cast

from psycopg import AsyncConnection, ProgrammingError
from psycopg.conninfo import conninfo_to_dict
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

from durable_core.contract import CheckpointCodec
from durable_core.errors import Misconfigured
from durable_core.keys import check_url
from durable_postgres._bell import is_pooled
from durable_postgres._driver import Connection, idle
from durable_postgres.durable import PostgresDurable
from durable_postgres.scheduler import LEASE


class _Connection(AsyncConnection[TupleRow]):
    """Prepares no statements behind a pooler: there another client may be next on the same process of the server."""

    @classmethod
    async def connect(cls, conninfo: str = "", **options: object) -> Self:
        """Connects, and checks whether there is a pooler in between."""
        connect = cast("Callable[..., Awaitable[Self]]", super().connect)  # the options are the pool's
        made = await connect(conninfo, **options)
        try:
            if await is_pooled(made):
                made.prepare_threshold = None
            return made
        except BaseException:
            await made.close()
            raise


class _Pool(AsyncConnectionPool[Connection]):
    """Lends the same connection again and again while one is enough. A server process that has just worked is faster."""

    _spare: Connection | None = None
    _callers = 0  # who wait for a connection

    @cached_property
    def _kept_until(self) -> dict[Connection, float]:
        """When each connection must go back to the base pool. Only that pool replaces old or drained connections."""
        return {}

    async def getconn(self, timeout: float | None = None) -> Connection:
        """Lends a connection."""
        spare, self._spare = self._spare, None
        self._callers += 1
        try:
            if spare is None:
                spare = await super().getconn(timeout)
                self._kept_until[spare] = time.monotonic() + self.max_lifetime / 10
            return spare
        finally:
            self._callers -= 1

    async def putconn(self, conn: Connection) -> None:
        """Takes a connection back."""
        may_stay = time.monotonic() < self._kept_until.get(conn, 0.0)
        if may_stay and self._spare is None and not self._callers and not self.closed and idle(conn):
            self._spare = conn
        else:
            self._kept_until.pop(conn, None)
            await super().putconn(conn)

    async def drain(self) -> None:
        """Replaces all connections."""
        await self._give_back()
        await super().drain()

    async def close(self, timeout: float = 5.0) -> None:
        """Closes all connections."""
        try:
            await super().close(timeout)
        finally:
            await self._give_back()

    async def _give_back(self) -> None:
        self._kept_until.clear()
        spare, self._spare = self._spare, None
        if spare is not None:
            await super().putconn(spare)


@asynccontextmanager
async def open(
    url: str,
    *,
    schema: str | None = None,
    queue: str = "default",
    lease: timedelta = LEASE,
    codec: CheckpointCodec[str] | None = None,
    create: bool = True,
    connections: int = 8,
) -> AsyncGenerator[PostgresDurable]:
    """Opens the store at a URL, with a pool of its own: `async with durable_postgres.open("postgresql://…") as durable: …`.

    `connections` is the size of the pool; `create=False` verifies the schema and issues no DDL. An application that has a pool
    gives it to `PostgresDurable.on(pool)` instead.
    """
    check_url(url)
    try:
        conninfo_to_dict(url)
    except ProgrammingError:  # its text repeats the address, and with it the password
        raise Misconfigured("the address of the database cannot be read: write postgresql://user:password@host/name") from None
    pool = _Pool(
        url,
        connection_class=_Connection,
        min_size=1,
        max_size=connections,
        open=False,
        kwargs={"autocommit": True},
        reconnect_timeout=2.0,
    )
    async with pool, PostgresDurable.on(pool, schema=schema, queue=queue, lease=lease, codec=codec, create=create) as durable:
        yield durable
