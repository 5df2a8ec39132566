"""Refuses the retry of a workflow whose failure somebody may have acted on, or may have had effect.

    try:
        await run.child("ship", shipment, 1)  # has failed, and must not ship behind its parent
    except (StepFailed, Cancelled):
        await run.step("refund", refund)

[RUN-RETRY-CHILD] `revive` of a failed child raises `RetryRefused`, and changes nothing. The error
    names the outermost of its failed ancestors. A cancelled child is retried, since that only runs
    its cleanup. So is any child with `force=True`.
[RUN-RETRY-LOST] `revive` also raises `RetryRefused` if the retry would repeat a step whose last
    attempt was lost (`AttemptLost`), in the workflow or in a failed child. It does not once that
    step has a result, or if the workflow has caught the failure and gone on.
[RUN-RETRY-JOINED] A joined client cannot read a history, so its `revive` needs `force=True`.
"""

from contextlib import suppress

from durable_core import keys
from durable_core.contract import Catalog, Durable, Failed, offers
from durable_core.engines.records import attempt_keys
from durable_core.engines.stores import can_read, listed_in, load_at_least
from durable_core.errors import NotParsed, RetryRefused
from durable_core.history.sealing import Sealer
from durable_flow.runtime import history
from durable_flow.runtime._operations.cautions import is_lost_attempt
from durable_flow.runtime._operations.family import has_parent_ended
from durable_flow.runtime._operations.store_calls import send_to_engine
from durable_flow.runtime.history._child_ids import is_group
from durable_flow.runtime.history._children import started_by
from durable_flow.runtime.history._held import held_at
from durable_flow.runtime.history._lost_attempts import is_lost, unfinished_counted_steps
from durable_flow.runtime.history._refusals import (
    force_request,
    standing_refusal,
    unrecorded_refusal,
)
from durable_flow.runtime.history._revivals import ends_with_reset, noted_steps

_FORCE = "`durable retry --force`, or `force=True`"
_IF_LOST = f"If it has, record its result with `durable supply --safe`. Otherwise use {_FORCE}"


async def check_retry(store: Durable, workflow: str) -> None:
    """Raises `RetryRefused` if a failed workflow is only retried with `force`."""
    if not can_read(store):
        reason = "a joined client cannot check whether that repeats or contradicts an effect"
        raise RetryRefused(workflow, reason, "Retry it through the store, or pass `force=True`")
    if not isinstance(failed := await store.result(workflow), Failed):
        return
    reason = Sealer.of(store).reveal(failed).reason
    try:
        records = await store.checkpointer.load(workflow)
        refusal = standing_refusal(records) or unrecorded_refusal(records, reason)
        if refusal is not None and refusal.is_futile:
            raise RetryRefused(workflow, refusal.reason, refusal.remedy)
        if (parent := deciding_parent(records)) is not None:
            raise await _refusal_of_child(store, workflow, records, parent)
        lost = await _find_lost_attempt(store, workflow, records)
    except NotParsed:  # a client with another codec can only go by the reason
        lost = "an attempt" if is_lost_attempt(reason) else None
    if lost is not None:
        raise RetryRefused(workflow, f"{lost} was cut off, and may have had its effect", _IF_LOST)


async def _find_lost_attempt(store: Durable, workflow: str, records: history.History) -> str | None:
    """Names a step that a retry would repeat after its `AttemptLost`, here or in a failed child."""
    reopened = noted_steps(records)
    for step in sorted(unfinished_counted_steps(records)):
        runs_again = step in reopened or ends_with_reset(records, step)
        attempts = (records[key] for key in reversed(attempt_keys(records, step)))
        if runs_again and is_lost(next(filter(None, attempts), None)):
            return f"the step {step!r} of {workflow}"
    for call, child in started_by(records).items():
        runs_again = call in reopened or ends_with_reset(records, call)
        if runs_again and call not in records and isinstance(await store.result(child), Failed):
            below = await store.checkpointer.load(child)
            if (lost := await _find_lost_attempt(store, child, below)) is not None:
                return lost
    return None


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
