"""What a retried parent asks of the store about a child that has failed."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime

from durable_core._operations.details import with_noted_details
from durable_core._operations.store_calls import send_to_engine
from durable_core.contract import Durable, Failed, Finished, Written
from durable_core.errors import NotParsed
from durable_core.history._engine_events import EVENTS, Stop, read_events
from durable_core.history._records import last_failure_id
from durable_core.history._retry_requests import (
    PASSED_ON,
    has_leave_to_retry,
    has_reported_failure,
    new_request,
)
from durable_core.history._revivals import REVIVED, passed_on_at, revival_request
from durable_core.history.sealing import Sealer


async def allow_retry(store: Durable, child: str, parent: str) -> bool:
    """Leaves the parent's request, and returns whether it has. The child is not made due.

    A retry is for the failure that the child had when the operator asked. A later one may be a lost
    payment, so a child that runs, or that has failed since, gets no request.
    """
    asked_at = None
    with suppress(NotParsed):  # as with another codec
        asked_at = _time_of_request(await store.checkpointer.history(parent))
        written = await store.checkpointer.history(child)
        if has_reported_failure(written):
            if asked_at is not None and written[last_failure_id(written)].at > asked_at:
                return False
        elif not isinstance(await store.result(child), Failed):
            return False
    _, value = revival_request(asked_at)
    return await send_to_engine(store, child, new_request(PASSED_ON), value)


def _time_of_request(written: Mapping[str, Written]) -> datetime | None:
    """Returns when an operator has asked for a workflow's current retry, if a request shows it."""
    for key in reversed(list(written)):
        record = written[key]
        if key.startswith(REVIVED):
            return passed_on_at(record.value) or record.at
        if key.startswith(EVENTS) and any(type(one) is Stop for one in read_events(record.value)):
            break
    return None


async def awaits_retry(store: Durable, child: str) -> bool:
    """Returns whether a child has such a request, and has not run since.

    It tells its parent of a failure before the store has it, so a quick retry may find none.
    """
    with suppress(NotParsed):
        records = await store.checkpointer.load(child)
        return has_reported_failure(records) and has_leave_to_retry(records)
    return False


async def latest_end(store: Durable, child: str) -> Finished[object] | Failed | None:
    """Returns how a child has ended, which it only reports the first time."""
    ended = Sealer.of(store).reveal(await store.result(child))
    if ended is not None:
        return await with_noted_details(store, child, ended)
    with suppress(NotParsed):
        if not await store.checkpointer.load(child):
            return Failed(f"{child!r} was deleted, or has finished and passed its retention")
    return None
