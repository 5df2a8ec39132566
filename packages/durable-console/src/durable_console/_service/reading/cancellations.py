"""Finds the workflows that are being cancelled, and the steps that outlive a cancellation."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta

from durable_console._service.reading.entities import read_roles
from durable_console._service.reading.screening import may_have_record
from durable_core import NotParsed, Store, keys
from durable_core.contract import Excerpts, Listed, RecordSearch, offers
from durable_core.engines.stores import prefers
from durable_flow._timeline.waits import running_steps
from durable_flow.entities._records.seen import is_cancel_ignored
from durable_flow.runtime.history.reader import Reader

_STOPPING = timedelta(seconds=5)  # how long after a cancellation a step may take to stop
_SAMPLING = timedelta(seconds=2)  # how late a worker may report the start of a step


async def find_cancelling(store: Store, workflows: Sequence[str]) -> set[str]:
    """Returns the workflows that have a cancellation request, unless they ignore it."""
    found = await _find_requested(store, workflows)
    for workflow in await read_roles(store, sorted(found)):
        with suppress(NotParsed):
            if is_cancel_ignored(await store.checkpointer.load(workflow)):
                found.remove(workflow)
    return found


async def _find_requested(store: Store, workflows: Sequence[str]) -> set[str]:
    if offers(store.checkpointer, RecordSearch):
        return await may_have_record(store, keys.CANCEL, workflows)
    found = set[str]()
    for workflow in workflows:
        with suppress(NotParsed):  # without the codec, the workflow is not shown as cancelling
            if await _has_cancellation(store, workflow):
                found.add(workflow)
    return found


async def _has_cancellation(store: Store, workflow: str) -> bool:
    checkpointer = store.checkpointer
    if prefers(checkpointer, Excerpts, to="load"):
        return keys.CANCEL in await checkpointer.excerpt(workflow, [keys.CANCEL])
    return keys.CANCEL in await checkpointer.load(workflow)


async def find_outliving(store: Store, workflows: Sequence[Listed]) -> list[Listed]:
    """Returns those that are still in a step that was running when they were cancelled."""
    running = [one for one in workflows if one.state == "running"]
    cancelling = await find_cancelling(store, [one.workflow for one in running])
    if not cancelling:
        return []
    now = await store.scheduler.now()
    return [
        one for one in running if one.workflow in cancelling and await _outlives(store, one, now)
    ]


async def _outlives(store: Store, one: Listed, now: datetime) -> bool:
    try:
        history = await store.checkpointer.history(one.workflow)
    except NotParsed:
        return False
    request = history.get(keys.CANCEL)
    if request is None or now - request.at < _STOPPING:
        return False
    # This pass began after the cancellation, so it runs the cleanup.
    if one.moved is None or one.moved > request.at:
        return False
    if Reader({key: written.value for key, written in history.items()}).cancellation.is_pending:
        return True
    steps = running_steps(one)
    return bool(steps) and steps[0].began < request.at - _SAMPLING
