"""Narrows many workflows down to those whose history is worth reading."""

from collections.abc import Sequence

from durable_core import Store, keys
from durable_core.contract import RecordSearch, ValueSearch, offers
from durable_core.engines.stores import agrees_with_load
from durable_flow.runtime._interface.records import CANCELLED_MENTION

_AT_ONCE = 500  # workflows in one search


async def may_have_record(store: Store, key: str, workflows: Sequence[str]) -> set[str]:
    """Returns the workflows that have a record, or all of them if the store cannot search."""
    checkpointer = store.checkpointer
    if not offers(checkpointer, RecordSearch):
        return set(workflows)
    found = set[str]()
    for first in range(0, len(workflows), _AT_ONCE):
        found.update(await checkpointer.having(key, workflows[first : first + _AT_ONCE]))
    return found


async def may_be_cancelled(store: Store, workflows: Sequence[str]) -> set[str]:
    """Returns the finished workflows that may have been cancelled.

    The first is always among them: a search with another codec finds nothing, and a read says so.
    """
    checkpointer = store.checkpointer
    if not agrees_with_load(checkpointer, "mentioning", ValueSearch):
        return set(workflows)
    found = set(workflows[:1])
    for first in range(0, len(workflows), _AT_ONCE):
        batch = workflows[first : first + _AT_ONCE]
        found.update(await checkpointer.mentioning(keys.OUTCOME, CANCELLED_MENTION, batch))
    return found
