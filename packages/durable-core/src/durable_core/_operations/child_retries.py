"""What a retried parent asks of the store about a child that has failed."""

from contextlib import suppress

from durable_core._operations.details import with_noted_details
from durable_core._operations.store_calls import send_to_engine
from durable_core.contract import Durable, Failed, Finished
from durable_core.errors import NotParsed
from durable_core.history._retry_requests import (
    PASSED_ON,
    has_leave_to_retry,
    has_reported_failure,
    new_request,
)
from durable_core.history.sealing import Sealer


async def allow_retry(store: Durable, child: str) -> bool:
    """Leaves the parent's request, and returns whether it has. The child is not made due.

    A child that runs again already gets none, or its next failure would be retried unasked.
    """
    with suppress(NotParsed):  # as with another codec
        has_reported = has_reported_failure(await store.checkpointer.load(child))
        if not has_reported and not isinstance(await store.result(child), Failed):
            return False
    return await send_to_engine(store, child, new_request(PASSED_ON), None)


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
