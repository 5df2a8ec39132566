"""Store calls that no fencing token guards, for a pass that may have stalled beyond its lease.

The claim is checked just before such a call. A stall between the check and the call goes unseen.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from durable_core._engine.records.records import Records
from durable_core.contract import Durable, T
from durable_core.history._entities import DELETES


async def check_claim(records: Records) -> None:
    """Raises `Fenced` if the pass was replaced. As before a step, a fresh claim costs no call."""
    await records.claim.ready(records.checkpointer, key=None, within=None)


async def insist_while_claimed(records: Records, call: Callable[[], Awaitable[T]]) -> T:
    """Is `Claim.insist`, with a check of the claim before each try."""

    async def check_and_call() -> T:
        await check_claim(records)
        return await call()

    return await records.claim.insist(None, check_and_call)


async def delete_request(store: Durable, records: Records, request: str) -> None:
    """Deletes a request of an entity, unless the pass of `records` was replaced.

    Another pass may have made that request the receipt of a message. The marker asks the store,
    because a deletion ends a claim early, and the clock of a paused machine may stand still.
    """
    await records.note(DELETES, None)
    await insist_while_claimed(records, partial(store.delete, request))
