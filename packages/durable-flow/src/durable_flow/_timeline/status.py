"""The status and the history of a workflow, also in a store that has no catalog."""

from collections.abc import Mapping
from datetime import datetime

import durable_flow.runtime
from durable_core import NotParsed, Store, keys
from durable_core.contract import Listed, RecordSearch, State, Written
from durable_core.engines.stores import agrees_with_load, load_at_least
from durable_core.history.sealing import CODEC_NOTE, Sealer
from durable_flow.runtime._interface.histories import is_of_other_codec


def has_catalog(store: object) -> bool:
    """Returns whether a store lists its workflows."""
    return hasattr(store, "workflows")


async def read_status(store: Store, workflow: str) -> Listed | None:
    """Returns a workflow's status like `durable_flow.runtime.status`, even without a catalog."""
    if has_catalog(store):
        return await durable_flow.runtime.status(store, workflow)
    return await status_from_history(store, workflow, await store.checkpointer.history(workflow))


async def read_history(store: Store, workflow: str) -> dict[str, Written]:
    """Returns the records of a workflow.

    Raises: `NotParsed`, also if another codec has written them and ours would misread them.
    """
    history = await store.checkpointer.history(workflow)
    if CODEC_NOTE in history and is_of_other_codec(history[CODEC_NOTE].value):
        raise NotParsed(workflow, CODEC_NOTE, "", "another codec wrote it")
    return history


async def status_from_history(
    store: Store, workflow: str, history: Mapping[str, Written]
) -> Listed | None:
    """Returns what the records and the scheduler show, or `None` for an unknown workflow."""
    reason = None if keys.OUTCOME in history else await store.scheduler.given_up(workflow)
    if not history and reason is None:
        return None
    return Sealer.of(store).reveal(_listed(workflow, history, reason))


def ended_at(one: Listed) -> datetime | None:
    """Returns when a workflow finished, was cancelled, or failed permanently."""
    if one.state == "finished":
        # After the end, a late record changes `last`, and a late wakeup may change `moved`.
        return min(filter(None, (one.last, one.moved)), default=None)
    return one.failed_at if one.state == "failed" else None


def _listed(workflow: str, history: Mapping[str, Written], reason: str | None) -> Listed:
    """Builds a catalog entry from a history. Any workflow that has not ended is "waiting"."""
    state: State = "waiting" if reason is None else "failed"
    times = [written.at for written in history.values()]
    return Listed(
        workflow=workflow,
        state="finished" if keys.OUTCOME in history else state,
        records=len(history),
        first=min(times, default=None),
        last=max(times, default=None),
        due=None,
        held_until=None,
        attempt=None,
        reason=reason,
    )


async def has_record(store: Store, workflow: str, key: str) -> bool:
    """Returns whether a workflow has a record, and reads as little as the store allows."""
    search = store.checkpointer
    if agrees_with_load(search, "having", RecordSearch):
        return bool(await search.having(key, [workflow]))
    return key in await load_at_least(store.checkpointer, workflow, [key])
