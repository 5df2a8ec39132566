"""Records in the schema which codec its programs use, so that SQL functions respect it.

The functions `durable_start` and so on can write only plain JSON. They refuse until a program has
recorded the default codec, and permanently once a program has recorded another codec.
"""

import asyncio

from psycopg.errors import UndefinedFunction

from durable_postgres import _sql
from durable_postgres._connection import Connections
from durable_postgres._tasks import shielded


class CodecNote:
    """Records in the schema whether this store uses the default codec."""

    def __init__(self, connections: Connections, *, is_json: bool) -> None:
        self._connections = connections
        self._is_json = is_json
        self._writing: asyncio.Task[None] | None = None
        self.is_written: bool = False

    async def write_on_opening(self, *, create: bool) -> None:
        """Records the codec, unless this program may have opened the store without its codec.

        The CLI opens an encrypted store without its codec, and with `create=False`. An application
        with those options writes the note when it first sends a value or asks for work.
        """
        if create or not self._is_json:
            await self.write()

    async def write_for_half(self) -> None:
        """Records a custom codec for a checkpointer that is used alone, and so is never opened.

        The default codec is not recorded, because the SQL functions cannot wake a workflow of a
        split store.
        """
        if not self.is_written and not self._is_json:
            await self.write()

    async def write(self) -> None:
        """Records the codec, unless the server is read-only.

        Concurrent callers share one statement, and so resume in the order in which they called.
        """
        self._connections.home.check()
        if self._writing is None or self._writing.done():
            self._writing = self._connections.spawn(self._write())
        await shielded(self._writing)

    async def _write(self) -> None:
        try:
            ((is_written,),) = await self._connections.call(_sql.NOTE_CODEC, (self._is_json,))
        except UndefinedFunction:  # nobody has migrated the schema, so SQL cannot write to it yet
            return
        self.is_written = bool(is_written)
