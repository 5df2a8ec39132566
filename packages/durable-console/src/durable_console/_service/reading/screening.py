"""Narrows many workflows down to those whose history is worth reading."""

from __future__ import annotations

from collections.abc import Sequence

from durable_core import Store
from durable_core.contract import RecordSearch, offers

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
