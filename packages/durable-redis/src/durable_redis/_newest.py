"""Finds the newest workflows of a name, in batches so as not to block the server.

There is no index by time: it would cost each start a write.
"""

from collections.abc import Mapping
from datetime import datetime

from durable_core.backend.microseconds import micros_at
from durable_core.keys import check_limit, check_search
from durable_redis._coding import moment, number, parts, tag_prefixes, text
from durable_redis._schema import Layout
from durable_redis._server import Server

_BATCH = 2_000  # ids whose time one script reads
_LATEST = 2**53  # later than any time, and exact as a Lua number


async def find_newest(
    server: Server,
    layout: Layout,
    prefix: str,
    tags: Mapping[str, str],
    before: tuple[datetime, str] | None,
    limit: int,
) -> list[tuple[datetime, str]]:
    """Implements `StartOrder.newest`, for the store and for its checkpointer."""
    check_search(tags, prefix)
    check_limit(limit)
    latest, last_id = (_LATEST, "") if before is None else (micros_at(before[0]), before[1])
    best: list[tuple[int, str]] = []
    earliest = 0
    for partition in range(layout.partitions):
        keys = layout.of_partition(partition)
        start = f"[{prefix}"
        while start:
            reply = await server.run(
                "newest", keys, start, prefix, _BATCH, earliest, latest, limit, *tag_prefixes(tags)
            )
            looked_at, reached, found = parts(reply)
            best += [pair for pair in _pairs_in(text(found)) if pair < (latest, last_id)]
            best = sorted(best, reverse=True)[:limit]
            if len(best) == limit:
                earliest, _ = best[-1]
            start = f"({text(reached)}" if number(looked_at) == _BATCH else ""
    return [(moment(at), workflow) for at, workflow in best]


def _pairs_in(found: str) -> list[tuple[int, str]]:
    pairs = (one.partition(" ") for one in found.split("\0")[:-1])
    return [(int(at), workflow) for at, _, workflow in pairs]
