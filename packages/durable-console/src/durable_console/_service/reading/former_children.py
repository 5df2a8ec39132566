"""Finds the children that a workflow has started before its last `Again`, or in an earlier run.

A restart removes the records that name them. Only each child still names its parent, and no store
has an index for that. So all workflows are searched, but only for a deletion of the children.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from datetime import datetime

import durable_flow.runtime
from durable_console._service.reading.concurrency import together
from durable_console._service.text.formatting import count
from durable_core import NotParsed, Store, keys
from durable_core.contract import RecordSearch
from durable_core.engines.stores import load_at_least, prefers
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime import history
from durable_flow.runtime._interface.later_runs import has_waiting_key
from durable_flow.runtime._interface.records import has_begun_again

_PAGE = 200  # workflows in one read


def may_have_former_children(workflow: str, records: history.History) -> bool:
    """Returns whether a workflow has restarted, and so may have children that it does not name.

    Jobs, schedules and the keys of entities restart too, but start no children.
    """
    if has_waiting_key(workflow) or workflow.startswith(keys.SCHEDULE):
        return False
    return has_begun_again(records) and role_of(records) != "line"


class FormerChildren:
    """Finds children from before a restart. A command's prompt and deletions share one search."""

    def __init__(self, *, searches: bool) -> None:
        self._searches = searches
        self._unsearched: set[str] = set()
        self._by_parent: dict[str, list[str]] = {}
        self._searched_at: datetime | None = None
        self._searching = asyncio.Lock()

    @property
    def notes(self) -> list[str]:
        """A warning for the prompt, if children may stay because no search was made."""
        if not self._unsearched:
            return []
        first, others = min(self._unsearched), len(self._unsearched) - 1
        who = f"{first} and {count(others, 'other workflow')} have" if others else f"{first} has"
        return [
            f"{who} begun again, as with Again. Any children from before that stay, unless "
            "`durable delete --children` searches the store for them."
        ]

    async def of(self, store: Store, parent: str) -> list[str]:
        """Returns the children of a workflow, with at least those from before its last restart."""
        if not self._searches:
            self._unsearched.add(parent)
            return []
        life = (await store.checkpointer.history(parent)).get(keys.LIFE)
        if life is None:
            return []
        async with self._searching:
            if self._searched_at is None or self._searched_at <= life.at:
                began = await store.scheduler.now()
                self._by_parent, self._searched_at = await _search(store), began
            return self._by_parent.get(parent, [])


async def _search(store: Store) -> dict[str, list[str]]:
    by_parent: defaultdict[str, list[str]] = defaultdict(list)
    after = None
    while page := await durable_flow.runtime.workflows(store, after=after, limit=_PAGE):
        workflows = [one.workflow for one in page]
        if prefers(checkpointer := store.checkpointer, RecordSearch, to="load"):
            workflows = [*await checkpointer.having(keys.PARENT, workflows)]
        parents = await together(*(_parent_of(store, one) for one in workflows))
        for child, parent in zip(workflows, parents, strict=True):
            if parent is not None:
                by_parent[parent].append(child)
        after = page[-1].workflow
    return by_parent


async def _parent_of(store: Store, workflow: str) -> str | None:
    with suppress(NotParsed):  # a workflow with another codec cannot be a child of ours
        return history.parent_of(await load_at_least(store.checkpointer, workflow, [keys.PARENT]))
    return None
