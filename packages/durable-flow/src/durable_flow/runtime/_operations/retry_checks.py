"""Refuses the retry of a workflow whose failure somebody may have acted on.

    try:
        await run.child("ship", shipment, 1)  # has failed, and must not ship behind its parent
    except (StepFailed, Cancelled):
        await run.step("refund", refund)

[RUN-RETRY-CHILD] `revive` of a failed child raises `RetryRefused`, and changes nothing. The error
    names the outermost of its failed ancestors. A cancelled child is retried, since that only runs
    its cleanup. So is any child with `force=True`.
"""

from contextlib import suppress

from durable_core import keys
from durable_core.contract import Catalog, Durable, Failed, offers
from durable_core.engines.stores import can_read, listed_in, load_at_least
from durable_core.errors import NotParsed, RetryRefused
from durable_core.history.sealing import Sealer
from durable_flow.runtime import history
from durable_flow.runtime._operations.family import has_parent_ended
from durable_flow.runtime._operations.store_calls import send_to_engine
from durable_flow.runtime.history._child_ids import is_group
from durable_flow.runtime.history._held import held_at
from durable_flow.runtime.history._refusals import (
    force_request,
    standing_refusal,
    unrecorded_refusal,
)

_FORCE = "`durable retry --force`, or `force=True`"


async def check_retry(store: Durable, workflow: str) -> None:
    """Raises `RetryRefused` if a failed workflow is only retried with `force`."""
    if not can_read(store) or not isinstance(failed := await store.result(workflow), Failed):
        return
    with suppress(NotParsed):  # a client with another codec cannot tell
        records = await store.checkpointer.load(workflow)
        reason = Sealer.of(store).reveal(failed).reason
        refusal = standing_refusal(records) or unrecorded_refusal(records, reason)
        if refusal is not None and refusal.is_futile:
            raise RetryRefused(workflow, refusal.reason, refusal.remedy)
        if (parent := deciding_parent(records)) is not None:
            raise await _refusal_of_child(store, workflow, records, parent)


async def request_force(store: Durable, workflow: str) -> None:
    """Records that the next retry is forced, even if another step has followed the failure.

    Call it before that retry.
    """
    if can_read(store) and isinstance(await store.result(workflow), Failed):
        with suppress(NotParsed):  # a client with another codec still gets a plain retry
            await _record_force(store, workflow)


async def force_held(store: Durable, workflow: str) -> bool:
    """Lets a held workflow go on without the recorded calls that its code no longer makes.

    Returns whether the workflow was held for that reason.
    """
    if not can_read(store) or not await _may_be_held(store, workflow):
        return False
    return await _record_force(store, workflow)


async def _may_be_held(store: Durable, workflow: str) -> bool:
    """Returns whether a workflow is held in a way that `force` overrides.

    A store without a catalog cannot tell, so there any workflow that has not ended counts.
    """
    if not offers(store, Catalog):
        return await store.result(workflow) is None
    listed = await listed_in(store, workflow)
    held = None if listed is None else held_at(listed)
    return held is not None and held.may_force


async def _record_force(store: Durable, workflow: str) -> bool:
    """Records the request to force, and returns whether the workflow exists.

    A client with another codec than the workflow's gets `NotParsed`, and writes nothing.
    """
    dict(await store.checkpointer.load(workflow))  # decodes each record
    return await send_to_engine(store, workflow, *force_request())


def deciding_parent(records: history.History) -> str | None:
    """Returns the parent to retry in place of a child, or `None` if the child is cancelled."""
    return None if keys.CANCEL in records else history.parent_of(records)


async def _refusal_of_child(
    store: Durable, child: str, records: history.History, parent: str
) -> RetryRefused:
    if await has_parent_ended(store, parent, records):
        reason = f"{parent}, which started it, has ended without it"
        return RetryRefused(child, reason, "Start another one")
    outermost = await _outermost_failed(store, parent)
    reason = f"it is a child of {outermost}, which may compensate for its failure, or have done so"
    if isinstance(await store.result(outermost), Failed):
        remedy = f"Retry {outermost} instead. To retry only the child, use {_FORCE}"
        return RetryRefused(child, reason, remedy, outermost)
    remedy = f"If {outermost} fails, retry that. To retry only the child, use {_FORCE}"
    return RetryRefused(child, reason, remedy)


async def _outermost_failed(store: Durable, parent: str) -> str:
    """Returns the first ancestor that is no failed child itself, and no group of `run.children`."""
    seen = {parent}
    while is_group(parent) or isinstance(await store.result(parent), Failed):
        records = await load_at_least(store.checkpointer, parent, [keys.PARENT, keys.CANCEL])
        above = history.parent_of(records) if is_group(parent) else deciding_parent(records)
        if above is None or above in seen:
            break
        seen.add(parent := above)
    return parent
