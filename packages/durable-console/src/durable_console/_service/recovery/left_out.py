"""Finds the undos that were given up, or were optional and have failed. No state shows them."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from durable_console._service.reading.screening import may_have_record
from durable_console._service.text.formatting import grouped
from durable_core import NotParsed, Store, history
from durable_core.contract import Listed, RecordSearch, offers
from durable_flow._history.sagas import FIRST_DECISION, dropped_in, left_out_in

_LATEST = 1_000  # workflows that are searched
_MOST_READ = 200  # histories of undone sagas
_MOST_NAMED = 10


async def describe_left_out(store: Store, workflows: Sequence[Listed]) -> str:
    """Returns a sentence on those of some workflows that have left out an undo, or ""."""
    if not offers(store.checkpointer, RecordSearch):  # each history would have to be read
        return ""
    begun = [one.workflow for one in workflows if one.moved is not None]
    undone = await may_have_record(store, FIRST_DECISION, begun)
    found: list[str] = []
    for workflow in [one for one in begun if one in undone][:_MOST_READ]:
        with suppress(NotParsed):  # this process lacks the codec
            records = await store.checkpointer.load(workflow)
            found += [f"{undo!r} of {workflow}" for undo in missing_undos(records)]
    return to_do_by_hand(found)


async def describe_latest_left_out(store: Store) -> str:
    """Returns that sentence for the workflows that have run last."""
    if not hasattr(store, "recent"):  # which no other check of the doctor needs
        return ""
    return await describe_left_out(store, await store.recent(limit=_LATEST))


def missing_undos(records: history.History) -> list[str]:
    """Returns the undos of a workflow that will never run."""
    return [*left_out_in(records), *sorted(dropped_in(records))]


def to_do_by_hand(undos: Sequence[str]) -> str:
    """Returns what to do about such undos, or "" for none."""
    if not undos:
        return ""
    named = ", ".join(undos[:_MOST_NAMED])
    more = f" and {grouped(len(undos) - _MOST_NAMED)} more" if undos[_MOST_NAMED:] else ""
    return f"No retry runs an undo that was left out or given up. Do by hand: {named}{more}."
