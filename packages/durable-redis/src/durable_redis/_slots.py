"""Concurrency and rate limits across processes.

A limit's slots are in one hash slot, and the claims of their holders may be in others.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from durable_core.backend.microseconds import micros
from durable_core.contract import KeptSlot, Pass, Slot
from durable_core.errors import Fenced
from durable_redis._coding import number, parts, text
from durable_redis._connection import Argument, Reply, as_bytes
from durable_redis._schema import Layout
from durable_redis._server import Server

_FENCED, _TAKEN = 0, 1  # replies of the script `enter`; any other says that all are taken


class Usage(NamedTuple):
    """The usage of a limit's slots, at `now`. Times are microseconds.

    `first_end` is known only when all are taken. `ended` are slots whose pass is over, each
    followed by its score.
    """

    now: int
    taken: int
    first_end: int
    has_own: bool
    ended: list[bytes]


async def enter(server: Server, layout: Layout, holder: Pass, slot: Slot) -> int:
    """Takes a slot and returns zero, or returns in how many microseconds one expires.

    Raises: `Fenced`. [PLC-MOST] [PLC-FENCED]
    """
    await check_holder(server, layout, holder, slot.step)
    return await take(server, layout, holder, slot)


async def check_holder(server: Server, layout: Layout, holder: Pass, step: str) -> None:
    """Refuses a pass that does not hold its workflow. [PLC-FENCED]"""
    if (await _left(server, layout, [(holder.workflow, holder.token)])) == [0]:
        raise Fenced(holder.workflow, holder.token, step)


async def take(server: Server, layout: Layout, holder: Pass, slot: Slot) -> int:
    """Like `enter`, for a pass that is known to hold its workflow.

    Nobody cleans up after a dead worker: whoever finds all slots taken checks the claims of their
    holders, and names those that have ended in the next attempt. A slot is removed only as it was
    seen, so one that was taken again stays.
    """
    ends: tuple[Argument, ...] = (
        (str(holder.token), "") if slot.keep is None else ("", micros(slot.keep))
    )
    asked = (_member(holder, slot), as_bytes(slot.most), *ends, slot.name)
    ended = list[bytes]()
    while True:
        reply = await server.run("enter", layout.of_places(slot.name), *asked, *ended)
        if reply == _FENCED:
            raise Fenced(holder.workflow, holder.token, slot.step)
        if reply == _TAKEN:
            return 0
        used = await usage(server, layout, holder, slot)
        if used.taken >= slot.most and not used.ended:
            return max(used.first_end - used.now, 1)
        ended = used.ended


async def usage(server: Server, layout: Layout, holder: Pass, slot: Slot) -> Usage:
    """Returns the usage of a limit's slots. Claims are checked only when all are taken."""
    keys = layout.of_places(slot.name)
    reply = await server.run("vacancy", keys, as_bytes(slot.most), _member(holder, slot), slot.name)
    clock, taken, own_score, first_kept, held = parts(reply)
    now = number(clock)
    left = await left_of_held(server, layout, held)
    ends = [now + time for time in left.values() if time]
    if first_kept is not None:
        ends.append(_score(first_kept))
    ended = [part for place, time in left.items() if not time for part in place]
    own = 0 if own_score is None else _score(own_score)
    has_own = own == -holder.token or own > now
    return Usage(now, number(taken) - len(ended) // 2, min(ends, default=now), has_own, ended)


async def left_of_held(
    server: Server, layout: Layout, held: Reply
) -> dict[tuple[bytes, bytes], int]:
    """Returns the microseconds until each slot expires that ends with its pass's claim.

    The keys are the slot's member and its score.
    """
    listed = [_bytes(part) for part in parts(held)]
    places = list(zip(listed[::2], listed[1::2], strict=True))
    passes = [(holder_of(place)[0], -_score(score)) for place, score in places]
    return dict(zip(places, await _left(server, layout, passes), strict=True))


def holder_of(place: Reply) -> tuple[str, str]:
    """Returns the workflow and the step that hold a slot."""
    workflow, step, *_ = text(place).split("\0")
    return workflow, step


async def leave(server: Server, layout: Layout, holder: Pass, name: str, step: str) -> None:
    """Releases a slot. [PLC-END]"""
    await server.run("leave", layout.of_places(name), place(holder, step), str(holder.token))


async def kept(server: Server, layout: Layout, name: str, workflow: str) -> list[KeptSlot]:
    """Returns the slots that were taken with `keep`, of one workflow or else of all. [PLC-KEPT]"""
    members = parts(await server.run("kept", layout.of_places(name), workflow))
    fields = [text(member).split("\0") for member in members]
    return [KeptSlot(holder, step, int(token)) for holder, step, token in fields]


async def drop(server: Server, layout: Layout, name: str, slot: KeptSlot) -> None:
    """Ends a slot that was taken with `keep`. [PLC-DROP]"""
    await server.run("drop", layout.of_places(name), _kept_member(slot), name)


async def give_back(server: Server, layout: Layout, holder: Pass, slot: Slot) -> None:
    """Undoes `take`."""
    if slot.keep is None:
        await leave(server, layout, holder, slot.name, slot.step)
    else:
        await drop(server, layout, slot.name, KeptSlot(holder.workflow, slot.step, holder.token))


def place(holder: Pass, step: str) -> str:
    """Returns the name of a step's slot in the set. [PLC-REPEAT]"""
    return f"{holder.workflow}\0{step}"


def _member(holder: Pass, slot: Slot) -> str:
    """Returns the slot's member in the limit's set.

    That of a slot with `keep` includes the token, so that a later pass does not replace it.
    """
    if slot.keep is None:
        return place(holder, slot.step)
    return _kept_member(KeptSlot(holder.workflow, slot.step, holder.token))


def _kept_member(slot: KeptSlot) -> str:
    return f"{slot.workflow}\0{slot.step}\0{slot.token}"


def _score(reply: Reply) -> int:
    return int(float(text(reply)))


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
