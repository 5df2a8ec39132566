"""Finds and deletes the requests of a key, which are the receipts of its messages.

[RUN-ENTITY-ERASE] After `end_entity(erase=True)` the key keeps no record of that request or of an
    earlier one, but for RUN-ENTITY-ERASE-ASKED. So a repeated `ask` runs again. The inbox keeps
    only digests of the messages and their `once` ids, by which it may still drop a repeated `send`
    until retention. The calls of `then` are made first, and later messages are handled. Only a
    timer can erase.
"""

from collections.abc import AsyncIterator
from datetime import datetime
from typing import Never, cast

from durable_core import keys
from durable_core.contract import Catalog, Durable
from durable_core.engines.stores import load_at_least
from durable_flow.entities._erasing.unread_replies import leave_to_caller
from durable_flow.entities._records.forms import TURN
from durable_flow.entities._records.roles import DELETES, report_address, role_of
from durable_flow.runtime import client
from durable_flow.runtime.hooks.note import Notes


async def requests_of(
    store: Durable[Never], line: str, before: datetime | None = None
) -> AsyncIterator[str]:
    """Yields the ids of a key's requests, or only of those that were started before `before`."""
    catalog = cast("Catalog", store)  # `client.workflows` refuses a store without a catalog
    after = None
    while page := await client.workflows(catalog, prefix=f"{line}/", after=after):
        for listed in page:
            request = await load_at_least(store.checkpointer, listed.workflow, [keys.STARTED])
            if role_of(request) != "request" or report_address(request)[0] != line:
                continue
            if before is None or await _was_started_before(store, listed.workflow, before):
                yield listed.workflow
        after = page[-1].workflow


async def _was_started_before(store: Durable[Never], request: str, moment: datetime) -> bool:
    start = (await store.checkpointer.history(request)).get(keys.INPUT)
    return start is not None and start.at < moment


async def erase_requests(store: Durable[Never], line: str, ticket: str) -> None:
    """Deletes all requests of a key, for `end_entity(erase=True)` in the turn named by `ticket`.

    Not every store refuses a deletion from a worker that has lost its claim. But the key's workflow
    restarts before it starts another request. So a worker that has stalled here finds the turn's
    record gone, and does not delete the newer requests.

    Test: `test_a_stalled_erasure_spares_what_has_come_since`.
    """
    async for request in requests_of(store, line):
        if not await _has_turn(store, line, ticket):
            return
        if not await leave_to_caller(store, request):
            await client.delete(store, request, force=True)


async def _has_turn(store: Durable[Never], line: str, ticket: str) -> bool:
    return TURN + ticket in await load_at_least(store.checkpointer, line, [TURN + ticket])


async def delete_request(store: Durable[Never], notes: Notes, request: str) -> None:
    """Deletes a request, unless another worker has taken over the claim. Raises: `Fenced`.

    The other worker's pass may be using that request for a message. Each try first writes a marker,
    so that the store checks the claim. The local clock is not enough: a deletion ends a claim
    early, and a paused machine's clock may stand still.
    """

    async def fence_and_delete() -> None:
        await notes.note(DELETES, None)
        await notes.check_claim()  # this process may have stalled since the marker was written
        with notes.crossing():
            await store.delete(request)

    await notes.claim.insist(None, fence_and_delete)
