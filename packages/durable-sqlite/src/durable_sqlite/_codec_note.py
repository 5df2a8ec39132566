"""Notes that a program has a custom codec, which an empty store would not show otherwise."""

from durable_sqlite import _sql
from durable_sqlite._transaction import Tx


def write(tx: Tx) -> None:
    """Writes the note, unless it is there."""
    tx.execute(_sql.NOTE_CODEC)


def exists(tx: Tx) -> bool:
    """Returns whether any program has written the note."""
    return bool(tx.execute(_sql.CODEC_NOTE).fetchall())
