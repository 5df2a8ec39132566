"""The *memo* of a cancelled schedule: the state that it resumes from once retention has deleted it.

The memo is the last entry in the stream of an id without records, which no list shows and retention
leaves alone. `durable_flow.runtime.delete` of the schedule deletes the memo.

Clauses: [RUN-SCHEDULE-CANCELLED]
"""

from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from durable_core import Durable, NotParsed
from durable_core.contract import Streams, offers
from durable_flow.runtime import client
from durable_flow.schedule._reading import latest_state
from durable_flow.schedule._records import memo_id
from durable_flow.schedule._state import State

_LOCKED_FOR = timedelta(seconds=30)  # how long a writer that dies blocks the memo
_RESTORED = "was cancelled, and so is created again paused: resume it to start its runs"


async def read_memo[E](durable: Durable[E], workflow: str) -> State | None:
    """Returns the state that was saved when the schedule `workflow` was cancelled, if any."""
    if offers(durable.checkpointer, Streams):
        with suppress(NotParsed):
            entry = await client.last_told(durable, memo_id(workflow), State)
            return None if entry is None else entry.value
    return None


async def note_cancellation[E](durable: Durable[E], workflow: str) -> None:
    """Makes sure that a cancelled schedule starts nothing once retention has deleted it."""
    checkpointer = durable.checkpointer
    streams: object = checkpointer  # `offers` would narrow `checkpointer` itself
    state = await latest_state(durable, workflow)
    if state is None or not offers(streams, Streams):
        return
    holder = await checkpointer.claim(memo_id(workflow), _LOCKED_FOR, _LOCKED_FOR)
    if holder is None:  # another caller is writing the memo
        return
    try:
        await streams.publish(holder, "memo", [stopped(state).to_store()], keep=1)
    finally:
        await checkpointer.release(holder)


def stopped(state: State) -> State:
    """Returns the state from which a cancelled schedule resumes: paused, with no run waiting."""
    return replace(state, paused=True, queued=(), retries=(), notice=_RESTORED)
