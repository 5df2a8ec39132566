"""Finds the undos that were given up, or were optional and have failed. No state shows them."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime

from durable_console._service.reading.concurrency import together
from durable_console._service.reading.screening import may_have_record
from durable_console._service.text.formatting import grouped
from durable_core import NotParsed, Store
from durable_core.contract import Listed, RecordSearch, offers
from durable_flow._saga.records import FIRST_DECISION, dropped_in, left_out_in
from durable_flow.runtime import history

_LATEST = 1_000  # how many of the latest workflows are searched
_MOST_READ = 200  # the most histories of undone sagas that are read
_MOST_NAMED = 10
_AT_ONCE = 20


async def describe_left_out(store: Store, workflows: Sequence[Listed]) -> str:
    """Returns a sentence on those of some workflows that have left out an undo, or ""."""
    found = await find_missing_undos(store, workflows)
    return to_do_by_hand([f"{undo!r} of {one}" for one, undos in found.items() for undo in undos])


async def find_missing_undos(store: Store, workflows: Sequence[Listed]) -> dict[str, list[str]]:
    """Returns the undos that some workflows have left out, by id."""
    # Without a search, every history would have to be read.
    if not offers(store.checkpointer, RecordSearch):
        return {}
    begun = [one.workflow for one in workflows if one.moved is not None]
    undone = await may_have_record(store, FIRST_DECISION, begun)
    to_read = [one for one in begun if one in undone][:_MOST_READ]
    found: dict[str, list[str]] = {}
    for first in range(0, len(to_read), _AT_ONCE):
        batch = to_read[first : first + _AT_ONCE]
        read = await together(*(_read_missing_undos(store, workflow) for workflow in batch))
        found |= {workflow: undos for workflow, undos in zip(batch, read, strict=True) if undos}
    return found


async def _read_missing_undos(store: Store, workflow: str) -> list[str]:
    with suppress(NotParsed):  # this process lacks the codec
        return missing_undos(await store.checkpointer.load(workflow))
    return []


async def find_lately_missing_undos(store: Store, since: datetime) -> dict[str, list[str]]:
    """Returns the missing undos of the workflows that ran last, and later than `since`, by id."""
    latest = await store.recent(limit=_LATEST)
    return await find_missing_undos(store, [one for one in latest if (one.moved or since) > since])


async def describe_latest_left_out(store: Store) -> str:
    """Returns a sentence on the missing undos of the workflows that ran last, or ""."""
    if not hasattr(store, "recent"):  # The doctor's other checks work on a store without `recent`.
        return ""
    return await describe_left_out(store, await store.recent(limit=_LATEST))


def missing_undos(records: history.History) -> list[str]:
    """Returns the undos of a workflow that will never run."""
    return [*left_out_in(records), *sorted(dropped_in(records))]


def to_do_by_hand(undos: Sequence[str]) -> str:
    """Returns the advice to do these missing undos by hand, or "" if there are none."""
    if not undos:
        return ""
    named = ", ".join(undos[:_MOST_NAMED])
    more = f" and {grouped(len(undos) - _MOST_NAMED)} more" if undos[_MOST_NAMED:] else ""
    return f"No retry runs an undo that was left out or given up. Do by hand: {named}{more}."
