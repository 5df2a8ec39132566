"""Checks for a pass that may have stalled beyond its lease, on a store without RUN-CROSSING.

The claim is checked just before a crossing. A stall between the check and the call goes unseen.
"""

from durable_core._engine.records.records import Records
from durable_core.contract import Durable
from durable_core.history._entities import DELETES


async def check_claim(records: Records) -> None:
    """Raises `Fenced` if the pass was replaced. As before a step, a fresh claim costs no call."""
    await records.claim.ready(records.checkpointer, key=None, within=None)


async def delete_request(store: Durable, records: Records, request: str) -> None:
    """Deletes a request of an entity, unless the pass of `records` was replaced.

    Another pass may have made that request the receipt of a message. Each try asks the store with
    a marker, because a deletion ends a claim early, and a paused machine's clock may stand still.
    """

    async def fence_and_delete() -> None:
        await records.note(DELETES, None)
        await check_claim(records)  # the marker's reply may have come after a stall
        with records.crossing():
            await store.delete(request)

    await records.claim.insist(None, fence_and_delete)
