"""Finds workflows, and retries failed workflows: `status`, `workflows` and `revive`."""

from collections.abc import Mapping, Sequence
from typing import cast

from durable_core import keys
from durable_core.backend.settings import check_switch
from durable_core.codec import as_name
from durable_core.contract import Catalog, Durable, Listed, State, offers
from durable_core.engines.stores import listed_in
from durable_core.errors import Misconfigured
from durable_core.history.sealing import Sealer
from durable_flow.runtime._operations.retry_checks import check_retry, force_held, request_force
from durable_flow.runtime._operations.revivals import note_revival
from durable_flow.runtime._operations.simulated import refuse_real_store
from durable_flow.runtime._operations.store_calls import revive_failed
from durable_flow.runtime.client._states import advising_on
from durable_flow.runtime.history.tags import TagValue, tags_as_text, tags_in


async def status(store: Catalog, workflow: str, /) -> Listed | None:
    """Returns a workflow's state, open waits, current worker and last failure.

    Args:
        store: The store.
        workflow: The id of the workflow.

    Returns:
        The workflow's row in the catalog, or `None` if the workflow is unknown.

    Raises:
        Misconfigured: The store has no catalog, as a split store.

    Example:
        ```python
        listed = await status(store, "order/42")
        if listed is not None:
            print(listed.state, listed.waiting)
        ```
    """
    workflow = as_name(workflow)
    keys.check_workflow(workflow)
    if not hasattr(store, "workflows"):
        raise Misconfigured(
            f"{type(store).__name__} cannot show the status of {workflow!r}: that needs a store "
            "with the protocol durable_core.contract.Catalog. `result` works without it"
        )
    return Sealer.of(store).reveal(await listed_in(store, workflow))


async def workflows(
    store: Catalog,
    /,
    *,
    tags: Mapping[str, TagValue] | None = None,
    prefix: str = "",
    contains: str = "",
    state: State | None = None,
    after: str | None = None,
    limit: int = 100,
) -> Sequence[Listed]:
    """Returns a page of the workflows that match every filter.

    Args:
        store: The store.
        tags: Tags that a workflow must have, with exactly these values. The search uses an index.
        prefix: A prefix of the workflow's id.
        contains: A substring of the workflow's id. The search may read every id.
        state: The workflow's state, such as "failed".
        after: The last id of the previous page.
        limit: The size of a page.

    Raises:
        Misconfigured: The store has no catalog, or has no tags and `tags` or `contains` is given.

    Example:
        ```python
        for listed in await workflows(store, tags={"customer": 42}):
            print(listed.workflow, listed.state)
        ```
    """
    prefix = as_name(prefix)
    contains = as_name(contains)
    after = as_name(after)
    texts = None if tags is None else tags_as_text("", tags)
    if texts or contains != "":
        listing = tags_in(store).workflows(
            prefix=prefix, state=state, after=after, limit=limit, tags=texts, contains=contains
        )
    elif not hasattr(store, "workflows"):
        raise Misconfigured(
            f"{type(store).__name__} cannot list workflows: that needs a store with the protocol "
            "durable_core.contract.Catalog"
        )
    else:
        listing = store.workflows(prefix=prefix, state=state, after=after, limit=limit)
    with advising_on(state):
        page = await listing
    sealer = Sealer.of(store)
    return [sealer.reveal(listed) for listed in page]


async def revive[E](durable: Durable[E], workflow: str, /, *, force: bool = False) -> bool:
    """Retries a failed workflow, once you have fixed the cause.

    The workflow keeps all records, and resumes from there.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        force: Retry it even where that is refused. First make sure that nothing has compensated
            for the failure, and that a lost attempt has had no effect. A child whose failure
            another step has followed needs a forced retry of its own. A workflow that is held
            with `HistoryLeft` goes on without the recorded calls that its code misses.

    Returns:
        Whether the workflow had failed, or was held and is forced.

    Raises:
        RetryRefused: The workflow is a child, so retry its parent. Or another step has followed
            the failure, and may have compensated for it. Or the retry would repeat a step that has
            failed with `AttemptLost`. Or the client is a joined one, which cannot tell.
        Misconfigured: The workflow has failed in another queue, and the store cannot revive across
            queues.

    Example:
        ```python
        await revive(store, "order/42")
        ```
    """
    refuse_real_store(durable)
    workflow = as_name(workflow)
    check_switch(f"force= for {workflow!r}", force)
    if force and await force_held(durable, workflow):
        return True
    if force:
        await request_force(durable, workflow)
    else:
        await check_retry(durable, workflow)
    await note_revival(durable, workflow)
    return await wake_failed(durable, workflow)


async def wake_failed[E](durable: Durable[E], workflow: str) -> bool:
    """Makes a failed workflow due, and returns whether it had failed.

    `cancel` calls this in place of `revive`, which would also give a step with `count_lost` new
    attempts.
    """
    if await revive_failed(durable, workflow):
        return True
    if (found := await find_failed_elsewhere(durable, workflow)) is not None:
        queue = found.other_queue
        raise Misconfigured(
            f"workflow {workflow!r} has failed in the queue {queue!r}: use a store opened with "
            f"queue={queue!r}"
        )
    return False


def is_bound_to_queue(store: object) -> bool:
    """Returns whether only the store's catalog can show a failure in another queue."""
    return not hasattr(store, "revive") and offers(store, Catalog)


async def find_failed_elsewhere(store: object, workflow: str) -> Listed | None:
    """Returns the status of a workflow that has failed in another queue than the store's.

    [RUN-ANY-QUEUE] `result`, `told` and `revive` agree with `status`, whatever queue the caller's
        store has. With a store that cannot revive in another queue, `revive` raises an error naming
        the queue.
    """
    if not is_bound_to_queue(store):
        return None
    found = await status(cast("Catalog", store), workflow)  # as `is_bound_to_queue` checked
    if found is not None and found.state == "failed" and found.other_queue:
        return found
    return None
