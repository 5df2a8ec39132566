"""Every kind of key that a namespace has. A copy refuses any other, which it would leave behind.

A kind is a key without its tag, and with `*` for the name of a workflow, a limit or a queue.
"""

import sqlite3
from collections.abc import AsyncGenerator
from contextlib import closing
from typing import NamedTuple

from durable_core.errors import SchemaMismatch
from durable_redis._format import glob_escaped
from durable_redis._schema import Layout
from durable_redis._server import Server

# Found by SCAN, because a namespace may have queues and limits that are in no index.
_SCANNED = {"q:*:z", "q:*:b", "q:*:x", "e:*", "line:*"}
_READ_BY_NAME = {"i", "m", "tags", "r:*", "l:*", "c:*", "t:*", "q:*:d", "q:*:p", "waiters:*"}
_INDEXES = {"u", "f", "tag-index", "limits", "lasting:*", "named", "q:*:y", "q:*:s"}
_OF_LAYOUT = {"layout", "layout:*", "queues", "queues:idle", "queues:checked"}
# Heartbeats, notifications, and the replies for repeated calls.
_OF_PROCESSES = {"roster", "roster:times", "q:*:w", "q:*:n", "watched", "ends", "p:*", "swept:*"}
KNOWN = _SCANNED | _READ_BY_NAME | _INDEXES | _OF_LAYOUT | _OF_PROCESSES


class Key(NamedTuple):
    """A key with its parts."""

    whole: bytes
    tag: str
    kind: str
    name: str


def parse(key: bytes) -> Key:
    """Splits a key. Names may contain colons and braces."""
    start, _, rest = key.decode(errors="replace").partition("}:")
    tag = start + "}"
    family, colon, name = rest.partition(":")
    if family == "q":
        queue, _, part = name.rpartition(":")
        return Key(key, tag, f"q:*:{part}", queue)
    if colon and f"{family}:*" in KNOWN:
        return Key(key, tag, f"{family}:*", name)
    return Key(key, tag, rest, "")


async def scan(server: Server, layout: Layout) -> AsyncGenerator[Key]:
    """Yields each key of the queues and limits once. Raises: `SchemaMismatch`."""
    tags = set(layout.tags)
    pattern = glob_escaped(layout.tags[0].removesuffix("}")) + "*}:*"
    # SCAN may repeat a key, and each workflow may have a limit of its own. So the keys that were
    # seen are in a temporary file, and not in memory.
    with closing(sqlite3.connect("")) as seen:
        seen.execute("CREATE TABLE seen (key BLOB PRIMARY KEY) WITHOUT ROWID")
        for node in await server.key_of_each_node():
            async for page in _scan_node(server, node, pattern):
                for key in map(parse, page):
                    if key.tag not in tags:
                        continue
                    if key.kind not in KNOWN:
                        raise _unknown(key)
                    if key.kind in _SCANNED and _is_new(seen, key):
                        yield key


async def _scan_node(server: Server, node: bytes, pattern: str) -> AsyncGenerator[list[bytes]]:
    cursor = b"0"
    while True:
        cursor, page = await server.scan_page(node, cursor, pattern)
        yield page
        if cursor == b"0":
            return


def _is_new(seen: sqlite3.Connection, key: Key) -> bool:
    return seen.execute("INSERT OR IGNORE INTO seen VALUES (?)", (key.whole,)).rowcount == 1


def _unknown(key: Key) -> SchemaMismatch:
    return SchemaMismatch(
        f"the source has the key {key.whole.decode(errors='replace')!r}, which this copy does not "
        "know: upgrade durable-redis, or rename the key if it is your application's"
    )
