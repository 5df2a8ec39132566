"""How a key's workflow gives its position in the queue to its request. [RUN-ENTITY-PLACE]

`entities._worker` gives the position back, together with the request's report.
"""

from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.errors import NotAsked
from durable_flow.entities._records.forms import TURN, Turn
lazy from durable_flow.runtime._interface.turns import DirectTurn

SLICE = timedelta(seconds=1)
"""How long a key of an entity works before the others in its queue have their turn."""
# After a shorter wait in the queue than this, keeping the position is not worth a write.
_SHORT_WAIT = timedelta(seconds=0.25)


async def pass_place_on(worker: DirectTurn, request: str) -> None:
    """Moves a newly started request forward to the queue position of its key's workflow.

    `Start.ahead` would save this write, but would also favour each retry of the request.
    """
    if not (ahead := lead_of(worker)):
        return
    # The input exists already, so writing it again only wakes the request. `make_due` would also
    # wake a deleted request.
    wake = partial(worker.store.arrive, request, keys.INPUT, None, asked=True, ahead=ahead)
    with suppress(NotAsked):
        await worker.notes.claim.insist(None, wake)


def lead_since(due: datetime | None, now: datetime) -> timedelta:
    """Returns how long a workflow has been due, or zero if that is only a short time.

    As `ahead=`, this gives another workflow the same queue position. [RUN-ENTITY-PLACE]
    """
    return timedelta(0) if due is None or now - due <= _SHORT_WAIT else now - due


def lead_of(worker: DirectTurn) -> timedelta:
    """Returns how far a key is ahead of the queue's end, or zero once its time slice is used."""
    ahead = lead_since(worker.due, worker.notes.claim.now())
    return timedelta(0) if not ahead or has_used_slice(worker) else ahead


def has_used_slice(worker: DirectTurn) -> bool:
    """Returns whether a key has worked for `SLICE` since it last waited in the queue."""
    records = worker.notes
    due, now = worker.due, records.claim.now()
    for key in records.without_backlog():
        if key.startswith(TURN):
            since = datetime.fromisoformat(cast("Turn", records[key])["since"])
            if due is None or since >= due:
                return now - since >= SLICE
    return False
