"""Sends the marks of a pass with its scripts, and notes the records that they return.

`lua/include/footing.lua` checks the marks. The stamp of a mark is the time of its record.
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
    """Returns the last argument of a script that checks marks."""
    return "".join(starmap("{}\0{}\0".format, marks))


async def write(
    footing: Footing, key: str, run_script: Callable[[str], Awaitable[Reply]]
) -> Sequence[Reply]:
    """Runs `record` or `transact` with the marks, and returns its reply. Raises: `Fenced`."""
    named, reply = await footing.send(lambda marks: run_script(encoded(marks)))
    if reply == FENCED:
        raise Fenced(footing.holder.workflow, footing.holder.token, key)
    if reply == LOST:
        raise footing.lost(key)
    accepted = parts(reply)
    if accepted[0] == _ADDED:
        footing.wrote(key, named, text(accepted[1]))  # a token could be checked only by a read
    elif accepted[0] == _FOUND:
        footing.found(key, text(accepted[1]))
    return accepted


def note_loaded(footing: Footing, listed: Reply) -> None:
    """Marks the last record of a list, which proves the others."""
    if listed:
        last = parts(listed)[-1]
        assert isinstance(last, bytes), last
        key, about, _ = last.split(b"\0", 2)
        time, _, _ = about[1:].partition(b" ")
        footing.loaded(key.decode(), time.decode())
