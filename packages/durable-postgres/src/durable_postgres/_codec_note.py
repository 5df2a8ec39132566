"""Tells the schema which codec its programs have, so that SQL never writes beside a codec.

The functions `durable_start` and so on can write only plain JSON. They refuse until a program has
noted the default codec, and permanently once a program has noted another codec.
"""

import asyncio

from psycopg.errors import UndefinedFunction

from durable_postgres import _sql
from durable_postgres._connection import Connections
from durable_postgres._tasks import shielded


class CodecNote:
    """The note of one store."""

    def __init__(self, connections: Connections, *, is_json: bool) -> None:
        self._connections = connections
        self._is_json = is_json
        self._writing: asyncio.Task[None] | None = None
        self.is_written: bool = False

    async def write_on_opening(self, *, create: bool) -> None:
        """Writes it, unless the program may just lack the codec.

        The CLI opens an encrypted store without its codec, and with `create=False`. An application
        with those options writes the note when it first sends a value or asks for work.
        """
        if create or not self._is_json:
            await self.write()

    async def write_for_half(self) -> None:
        """Writes it for a checkpointer, which nobody opens, if that has a codec.

        The default codec is not noted, because the functions cannot wake a split store's workflow.
        """
        if not self.is_written and not self._is_json:
            await self.write()

    async def write(self) -> None:
        """Writes it, unless the server takes no writes.

        Concurrent callers share one statement, and so go on in the order in which they came.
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
