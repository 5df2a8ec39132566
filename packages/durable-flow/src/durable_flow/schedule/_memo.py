"""The *memo* of a schedule: what it resumes from if it is gone, although nobody has deleted it.

Retention deletes a cancelled schedule, and a move to another queue has to delete the schedule too.
The memo is the last entry in the stream of an id without records, which no list shows and retention
leaves alone. `durable_core.delete` of the schedule deletes the memo.

Clauses: [RUN-SCHEDULE-CANCELLED] [RUN-SCHEDULE-MOVE]
"""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import TypeAlias

from durable_core import Durable, NotParsed, client
from durable_core._flow import without_metadata
from durable_core._flow.history import memo_id
from durable_core.codec import plain
from durable_core.contract import E, Streams, offers
from durable_flow.schedule._reading import latest_state
from durable_flow.schedule._state import Change, State

_LOCKED_FOR = timedelta(seconds=30)  # at most, if the writer dies
_RESTORED = "was cancelled, and so is created again paused: resume it to start its runs"


@dataclass(frozen=True, slots=True)
class Memo:
    """A schedule's state, and the messages that are not part of that yet."""

    state: State
    unread: tuple[Change, ...] = ()
    is_cancelled: bool = False


Write: TypeAlias = Callable[[Memo], Awaitable[None]]


async def read_memo(durable: Durable[E], workflow: str) -> Memo | None:
    """Returns the memo of the schedule with an id, if there is one."""
    if offers(durable.checkpointer, Streams):
        with suppress(NotParsed):
            entry = await client.last_told(durable, memo_id(workflow), Memo)
            return None if entry is None else entry.value
    return None


@asynccontextmanager
async def locked_memo(durable: Durable[E], workflow: str) -> AsyncGenerator[Write | None]:
    """Yields the function that writes a memo, or `None` while another caller has that."""
    checkpointer = durable.checkpointer
    streams: object = checkpointer  # `offers` would narrow `checkpointer` itself
    if not offers(streams, Streams):  # as in Django's transaction, where a move is one commit
        yield _write_nothing
        return
    holder = await checkpointer.claim(memo_id(workflow), _LOCKED_FOR, _LOCKED_FOR)
    if holder is None:
        yield None
        return

    async def write(memo: Memo) -> None:
        await streams.publish(holder, "memo", [without_metadata(plain(memo))], keep=1)

    try:
        yield write
    finally:
        await checkpointer.release(holder)


async def _write_nothing(_memo: Memo) -> None:
    return None


async def note_cancellation(durable: Durable[E], workflow: str) -> None:
    """Makes sure that a cancelled schedule starts nothing once retention has deleted it."""
    state = await latest_state(durable, workflow)
    if state is None:
        return
    async with locked_memo(durable, workflow) as write:
        if write is not None:
            await write(memo_of_cancelled(state))


def memo_of_cancelled(state: State) -> Memo:
    """Returns a memo from which a schedule resumes paused, and with no run waiting."""
    stopped = replace(state, paused=True, queued=(), retries=(), notice=_RESTORED)
    return Memo(stopped, is_cancelled=True)
