"""Lets the server check that it still has the records that a pass has seen.

A failover can lose the latest writes. So each script of a pass names the pass's latest records, its
*marks*: each is a key and the time of its record. `Footing` tracks them, and
`lua/include/footing.lua` checks them.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import starmap

from durable_core.backend.footing import Footing
from durable_core.errors import Fenced
from durable_redis._coding import parts, text
from durable_redis._connection import Reply

# the refusals of a script: the pass is superseded, or a record that it has seen is gone
FENCED, LOST = -1, -9
# how a reply of `record` or `transact` begins if the time of a record follows
_ADDED, _FOUND = 1, 2


def encoded(marks: Iterable[tuple[str, str]]) -> str:
    """Encodes a pass's latest records as the last argument of a script that checks for them."""
    return "".join(starmap("{}\0{}\0".format, marks))


async def write(
    footing: Footing, key: str, run_script: Callable[[str], Awaitable[Reply]]
) -> Sequence[Reply]:
    """Runs `record` or `transact` with the check for lost records. Raises: `Fenced`."""
    named, reply = await footing.send(lambda marks: run_script(encoded(marks)))
    if reply == FENCED:
        raise Fenced(footing.holder.workflow, footing.holder.token, key)
    if reply == LOST:
        raise footing.lost(key)
    accepted = parts(reply)
    if accepted[0] == _ADDED:
        # The record is identified by its time: to check its token, the server would have to read
        # it.
        footing.wrote(key, named, text(accepted[1]))
    elif accepted[0] == _FOUND:
        footing.found(key, text(accepted[1]))
    return accepted


def note_loaded(footing: Footing, listed: Reply) -> None:
    """Notes the last record of a load as the pass's latest. If that survives, so do the others."""
    if listed:
        last = parts(listed)[-1]
        assert isinstance(last, bytes), last
        key, about, _ = last.split(b"\0", 2)
        time, _, _ = about[1:].partition(b" ")
        footing.loaded(key.decode(), time.decode())
