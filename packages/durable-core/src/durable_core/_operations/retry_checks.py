"""Tells beforehand whether the worker would refuse to retry a failed workflow.

A client that does not ask, such as SQL, gets the same answer from the worker: the workflow fails
again, and its reason says why.
"""

from contextlib import suppress

from durable_core import _seam, history, keys
from durable_core._operations.store_calls import send_to_engine
from durable_core._values.plain_form import is_list
from durable_core.backend._joined import can_read
from durable_core.contract import Durable, Failed, Finished
from durable_core.errors import Misconfigured, NotParsed, RetryRefused
from durable_core.history._engine_events import Stop, key_of
from durable_core.history._retry_requests import (
    FORCED,
    calls_to_retry,
    has_leave_to_retry,
    has_reported_failure,
    has_seen_failure,
    new_request,
    standing_stop,
    ways_on,
)
from durable_core.history._revived_children import has_retried_child

_ENDED = "{}, which started it, has ended without it"
_MAY_ACT = "its parent {} may act on its failure"
_RETRY_PARENT = (
    "retry the parent once that has failed, which retries this child too, or use "
    "`durable retry --force`"
)


def has_guarded_retries() -> bool:
    """Returns whether workers refuse unsafe retries, and know `force` and `dismiss`."""
    return _seam.new_engine is not None


def check_option(name: str) -> None:
    """Refuses `force` or `dismiss`, if no worker knows it."""
    if not has_guarded_retries():
        raise Misconfigured(f"{name}= has no effect in this release: leave it out")


async def find_refusal(store: Durable, workflow: str) -> RetryRefused | None:
    """Returns why a failed workflow is not retried without `force`, if there is a reason."""
    if not has_guarded_retries() or not can_read(store):
        return None
    if not isinstance(await store.result(workflow), Failed):
        return None
    with suppress(NotParsed):  # as with another codec
        return await _refusal_of(store, workflow, await store.checkpointer.load(workflow))
    return None


async def _refusal_of(
    store: Durable, workflow: str, records: history.History
) -> RetryRefused | None:
    stop = standing_stop(records) or Stop(())
    has_acted = bool(stop.refusal)
    if has_acted and not stop.calls:
        return RetryRefused(workflow, stop.refusal, ways_on(stop), has_acted)
    calls = map(key_of, calls_to_retry(records, stop))
    repeats = tuple(key for key in dict.fromkeys(calls) if key not in records)
    parent = history.parent_of(records)
    if parent is None or not is_retried_alone(records):
        if not has_acted:
            return None
        return RetryRefused(workflow, stop.refusal, ways_on(stop), has_acted, True, repeats)
    if await has_parent_ended(store, parent, records[keys.PARENT]):
        return RetryRefused(workflow, _ENDED.format(parent), "Start another one", has_acted)
    outermost = await _outermost_failed(store, parent)
    reason = ", and ".join(filter(None, [stop.refusal, _MAY_ACT.format(outermost)]))
    remedy = ways_on(stop) if has_acted else _RETRY_PARENT.capitalize()
    return RetryRefused(workflow, reason, remedy, has_acted, True, repeats, outermost)


async def force_retry(store: Durable, workflow: str) -> None:
    """Leaves the request that overrides a refusal. Call this before making the workflow due.

    Raises: `RetryRefused` if nothing overrides it.
    """
    check_option("force")
    if (refusal := await find_refusal(store, workflow)) is not None and not refusal.may_force:
        raise refusal
    if isinstance(await store.result(workflow), Failed):
        await send_to_engine(store, workflow, new_request(FORCED), None)


# A child


def is_retried_alone(records: history.History) -> bool:
    """Returns whether a retry of a failed child would be without its parent's knowledge.

        try:
            await run.child("ship", shipment, 1)  # has failed, and must not ship any more
        except StepFailed:
            await run.step("refund", refund)

    A cancelled child is only retried to finish its cleanup, for which no parent waits.
    """
    if not has_guarded_retries() or keys.CANCEL in records:
        return False
    return has_reported_failure(records) and not has_leave_to_retry(records)


async def is_followed(store: Durable, parent: str, link: object) -> bool:
    """Returns whether a parent has retried a child under the earlier engine, and still waits.

    That engine left no request in the child.
    """
    records = await store.checkpointer.load(parent)
    call = str(link[1]) if is_list(link) else ""
    return has_retried_child(records, call) and not has_seen_failure(records, call)


async def has_parent_ended(store: Durable, parent: str, link: object) -> bool:
    """Returns whether the iteration of the parent that has started a child is over."""
    if isinstance(await store.result(parent), Finished):
        return True
    life = (await store.checkpointer.load(parent)).get(keys.LIFE)
    return life is not None and is_list(link) and list(link[2:]) != [life]


def parent_has_ended(parent: str) -> str:
    """Returns why the child of such a parent is never retried."""
    return f"{_ENDED.format(parent)}: start another one"


def retry_the_parent(parent: str) -> str:
    """Returns why a child is not retried alone."""
    return f"{_MAY_ACT.format(parent)}: {_RETRY_PARENT}"


async def _outermost_failed(store: Durable, parent: str) -> str:
    """Returns the ancestor whose retry reaches a child through all those between them."""
    while isinstance(await store.result(parent), Failed):
        records = await store.checkpointer.load(parent)
        if (above := history.parent_of(records)) is None or not is_retried_alone(records):
            break
        parent = above
    return parent
