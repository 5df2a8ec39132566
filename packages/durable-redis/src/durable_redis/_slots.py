"""Limits over all processes.

The places of a name are in one slot, and the claims of those who have them may be in others.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import timedelta

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_redis._coding import micros, number, parts
from durable_redis._connection import Argument
from durable_redis._server import Server
from durable_redis.schema import Layout


async def enter(
    server: Server,
    layout: Layout,
    holder: Pass,
    name: str,
    step: str,
    most: int,
    keep: timedelta | None,
) -> int:
    """Takes a place and returns zero, or returns in how many microseconds one ends.

    Raises: `Fenced`. [PLC-MOST] [PLC-FENCED]

    Nobody cleans up after a dead worker: whoever finds all places taken asks for the claims of
    those who have them, and names those that have ended in the next try. A place is removed only as
    it was seen, so one that was taken again stays.
    """
    if (await _left(server, layout, [(holder.workflow, holder.token)])) == [0]:
        raise Fenced(holder.workflow, holder.token, step)
    ended = list[Argument]()
    by_pass = place(holder, step), most, str(holder.token), ""
    asked = (
        by_pass
        if keep is None
        else (f"{place(holder, step)}\0{holder.token}", most, "", micros(keep))
    )
    while True:
        reply = await server.run("enter", layout.of_places(name), *asked, *ended)
        if reply == 0:
            raise Fenced(holder.workflow, holder.token, step)
        if reply == 1:
            return 0
        now, taken = parts(reply)
        places = list(
            zip(map(_bytes, parts(taken)[::2]), map(_bytes, parts(taken)[1::2]), strict=True)
        )
        held = [(one, token) for one, token in places if token.startswith(b"-")]
        left = await _left(
            server,
            layout,
            [(one.decode().split("\0")[0], -int(float(token))) for one, token in held],
        )
        ended = [part for one, each in zip(held, left, strict=True) if not each for part in one]
        if not ended:
            return max(
                min(
                    [
                        *left,
                        *(
                            int(float(time)) - number(now)
                            for _, time in places
                            if not time.startswith(b"-")
                        ),
                    ]
                ),
                1,
            )


async def leave(server: Server, layout: Layout, holder: Pass, name: str, step: str) -> None:
    """Gives a place back. [PLC-END]"""
    await server.run("leave", layout.of_places(name), place(holder, step), str(holder.token))


def place(holder: Pass, step: str) -> str:
    """Returns the name of a step's place in the set. [PLC-REPEAT]"""
    return f"{holder.workflow}\0{step}"


async def _left(server: Server, layout: Layout, holders: Sequence[tuple[str, int]]) -> list[int]:
    """Returns the microseconds left of each pass's claim, with one call for each partition."""
    found, by_partition = [0] * len(holders), defaultdict[int, list[int]](list)
    for at, (workflow, _) in enumerate(holders):
        by_partition[layout.partition_of(workflow)].append(at)
    for places in by_partition.values():
        claims = tuple(layout.names(holders[at][0])[2] for at in places)
        reply = parts(await server.run("holding", claims, *(str(holders[at][1]) for at in places)))
        for at, left in zip(places, reply, strict=True):
            found[at] = number(left)
    return found


def _bytes(reply: object) -> bytes:
    assert isinstance(reply, bytes), reply
    return reply
