"""Converts between Python values and the file's text or bytes, with the codec."""

import sqlite3
from contextlib import closing
from functools import cache
from typing import cast

from durable_core.codec import Coding
from durable_core.contract import CheckpointCodec, Entry

Stored = str | bytes
type SqliteCodec = CheckpointCodec[str] | CheckpointCodec[bytes]

_BESIDE_VALUE = 100_000  # bytes left for the other columns of a row


class SqliteCoding(Coding[Stored]):
    """Encodes for the file, and decodes what is in it."""

    def __init__(self, codec: SqliteCodec | None) -> None:
        # The cast holds because a value is decoded by the codec that encoded it. If the application
        # has replaced the codec, decoding refuses the value.
        super().__init__(cast("CheckpointCodec[Stored] | None", codec), str, bytes)
        self.capacity: int | None = _longest_row() - _BESIDE_VALUE

    def entry(self, workflow: str, found: tuple[str, Stored]) -> Entry[object]:
        """Returns the result of an append."""
        return Entry(found[0], self.decode(workflow, found[0], found[1]))


@cache
def _longest_row() -> int:
    """Returns the limit that this build of SQLite has for a row, in bytes."""
    with closing(sqlite3.connect(":memory:")) as connection:
        return connection.getlimit(sqlite3.SQLITE_LIMIT_LENGTH)
