"""Between Python and the file: the codec, which gives text or bytes."""

from __future__ import annotations

from typing import TypeAlias, cast

from durable_core.codec import Coding
from durable_core.contract import CheckpointCodec, Entry

Stored: TypeAlias = str | bytes
SqliteCodec: TypeAlias = CheckpointCodec[str] | CheckpointCodec[bytes]


class SqliteCoding(Coding[Stored]):
    """Encodes for the file, and decodes what is in it."""

    def __init__(self, codec: SqliteCodec | None) -> None:
        # What is decoded was encoded by the same codec, or by another that the
        # application replaced: then decoding refuses it.
        super().__init__(cast("CheckpointCodec[Stored] | None", codec), str, bytes)

    def entry(self, workflow: str, found: tuple[str, Stored]) -> Entry[object]:
        """Returns the answer of an append."""
        return Entry(found[0], self.decode(workflow, found[0], found[1]))
