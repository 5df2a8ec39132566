"""Reads and wakes a workflow in its own queue, whichever queue the store was opened for."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime

from durable_console._service.reading import queries
from durable_console._service.reading.catalogs import name_catalog
from durable_console._service.reading.encoded import Revealing
from durable_core import NotAsked, NotParsed, Store, keys
from durable_core.contract import Listed, Locator, NamedQueue, Reviver, offers
from durable_flow.entities._records.answers import ASKED
from durable_flow.runtime._interface.operators import note_revival, wake_request_key
from durable_flow.runtime._interface.records import SNOOZE

_AFTER_SURROGATES = 0xE000


def own_queue(store: Store) -> str:
    """Returns the queue that a store was opened for, or "" if its scheduler does not say."""
    scheduler = store.scheduler
    return str(scheduler.queue) if offers(scheduler, NamedQueue) else ""


def can_change(store: Store, one: Listed) -> bool:
    """Returns whether the store may retry, wake and delete a workflow."""
    if not one.other_queue or one.state == "finished":
        return True
    is_confined = isinstance(store, Revealing) and store.is_confined
    return offers(store, Reviver) and not is_confined


def check_can_change(store: Store, one: Listed | None) -> None:
    """Raises `ValueError`, which names the queue, unless `can_change`."""
    if one is not None and not can_change(store, one):
        queries.check_queue(one)


async def make_due(
    store: Store, one: Listed, *, revive: bool = False, asked_at: datetime | None = None
) -> None:
    """Like `Scheduler.make_due`, but in the workflow's own queue. Raises: `ValueError`."""
    check_can_change(store, one)
    if revive:
        await note_revival(store, one.workflow, asked_at)
    await _request_pass(store, one)
    if not one.other_queue:
        await store.scheduler.make_due(one.workflow, revive=revive)
        return
    if revive and offers(store, Reviver) and await store.revive(one.workflow):
        return
    # The workflow still waits for its input, so the `None` that is sent below would become that.
    if any(wait.key == keys.INPUT for wait in one.waiting):
        queries.check_queue(one)
    # Sending the input again wakes the workflow in its own queue, and leaves the recorded input as
    # it is. [DUR-ARRIVE-QUEUE]
    try:
        await store.arrive(one.workflow, keys.INPUT, None, asked=True)
    except NotAsked as refused:
        # The workflow was started without an input, so it cannot be woken in this way.
        if refused.state not in (None, "finished"):
            queries.check_queue(one)


async def _request_pass(store: Store, one: Listed) -> None:
    """Records a request that stops a worker from postponing the next wakeup.

    The request also makes a cached workflow in `run.ask` check for its reply.
    [RUN-WORK-THROTTLE-URGENT] Test: `test_the_advised_wake_reaches_a_cached_workflow`.
    """
    # A `run.ask` waits by snoozing, and so does a job that snoozes.
    may_ask = any(wait.type == SNOOZE for wait in one.waiting)
    if one.state == "failed" or (one.attempt == 1 and not may_ask):
        return
    with suppress(NotParsed):  # a client with another codec must not write to this history
        records = await store.checkpointer.load(one.workflow)
        asks = may_ask and any(key.startswith(ASKED) for key in records)
        if request := wake_request_key(records, replay=asks):
            await store.checkpointer.supply(one.workflow, request, None)


async def locate(store: Store, page: Sequence[Listed]) -> list[Listed]:
    """Looks up the true state of listed workflows that may have failed in another queue.

    A store with the `Locator` protocol lists those as waiting.
    """
    if not offers(store, Locator):
        return list(page)
    return [
        await store.locate(one.workflow) or one if _may_have_failed(one) else one for one in page
    ]


async def locate_backlog(store: Store, page: Sequence[Listed]) -> list[Listed]:
    """Looks up the true state of listed workflows that have not run yet, which `locate` skips.

    That costs a read for each, so it is for a page that is about to be shown.
    """
    if not offers(store, Locator):
        return list(page)
    located = [await store.locate(one.workflow) or one if may_be_due(one) else one for one in page]
    return await place_by_name(store, located)


async def in_own_queue(store: Store, one: Listed) -> Listed:
    """Returns one status with its true queue and state, as `place_by_name` does for a page."""
    (placed,) = await place_by_name(store, [one])
    return placed


async def place_by_name(store: Store, page: Sequence[Listed]) -> list[Listed]:
    """Corrects the queue and state of listed workflows that have not run yet.

    A store with the `Locator` protocol may learn a workflow's queue only at its first pass. Until
    then it shows the workflow as waiting, and only the list by name has it as due.
    """
    catalog = name_catalog(store)
    if catalog is None or not offers(store, Locator):
        return list(page)
    unread = sorted(one.workflow for one in page if _has_not_run(one))
    placed: dict[str, Listed] = {}
    size = 1
    while unread:
        named = await catalog.workflows_by_name(after=_just_before(unread[0]), limit=size)
        placed |= {one.workflow: one for one in named}
        if len(named) < size:
            break
        rest = [workflow for workflow in unread[1:] if workflow > named[-1].workflow]
        # Size the next read by how many wanted ids this one covered: a backlog's ids are adjacent,
        # but search results may be far apart.
        size = min(len(rest), 4 * (len(unread) - len(rest)))
        unread = rest
    return [placed.get(one.workflow, one) if _has_not_run(one) else one for one in page]


def _just_before(workflow: str) -> str:
    """Returns a text that sorts before an id, and after nearly all ids that come before it."""
    last = ord(workflow[-1])
    has_predecessor = last not in (1, _AFTER_SURROGATES)
    return workflow[:-1] + (f"{chr(last - 1)}\U0010ffff" if has_predecessor else "")


def may_be_due(one: Listed) -> bool:
    """Returns whether a `Locator` may list a workflow as waiting only because it has not run."""
    return bool(one.other_queue) and _has_not_run(one)


def _has_not_run(one: Listed) -> bool:
    return one.state == "waiting" and one.moved is None


def _may_have_failed(one: Listed) -> bool:
    # A workflow that has not run cannot have failed, so a backlog costs no lookups.
    return bool(one.other_queue) and one.state == "waiting" and one.moved is not None
