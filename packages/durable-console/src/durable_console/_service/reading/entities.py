"""Recognizes the workflows of entities, which a store's lists do not mark.

Each key of an entity has one workflow, with the role "line", and one "request" for each message.
"""

from collections import defaultdict
from collections.abc import Sequence

from durable_console._service.reading.concurrency import together
from durable_console._service.reading.queries import name_of
from durable_core import NotParsed, Store, keys
from durable_core.contract import Listed
from durable_core.engines.stores import load_at_least
from durable_flow.entities._records.roles import Role, role_of
from durable_flow.entities._records.seen import is_busy_line, is_idle_line

_AT_ONCE = 50  # concurrent reads
_SAMPLE = 3  # how many runs are read to tell whether a name is an entity's


async def read_role(store: Store, workflow: str) -> Role | None:
    """Returns "line" for an entity's key, "request" for its request, and otherwise `None`.

    An unreadable workflow also gives `None`.
    """
    if "/" not in workflow:
        return None
    try:
        return role_of(await load_at_least(store.checkpointer, workflow, [keys.STARTED]))
    except NotParsed:
        return None


async def read_roles(store: Store, workflows: Sequence[str]) -> dict[str, Role]:
    """Returns the role of each workflow that is an entity's key or request, by id."""
    roles: dict[str, Role] = {}
    for first in range(0, len(workflows), _AT_ONCE):
        batch = workflows[first : first + _AT_ONCE]
        found = await together(*(read_role(store, workflow) for workflow in batch))
        roles |= {workflow: role for workflow, role in zip(batch, found, strict=True) if role}
    return roles


async def screen_roles(store: Store, workflows: Sequence[Listed]) -> dict[str, Role]:
    """Like `read_roles`, for very many: it skips a name if a few of its runs show no entity."""
    by_name = defaultdict[str, list[Listed]](list)
    for one in workflows:
        by_name[name_of(one.workflow)].append(one)
    roles: dict[str, Role] = {}
    for runs in by_name.values():
        ids = [one.workflow for one in runs]
        has_line = any(is_idle_line(one) or is_busy_line(one) for one in runs)
        if has_line or await read_roles(store, ids[:_SAMPLE]):
            roles |= await read_roles(store, ids)
    return roles


async def has_name_of_entity(store: Store, workflow: str) -> bool:
    """Returns whether a workflow, or one of the first of its name, belongs to an entity."""
    if not (name := name_of(workflow)):
        return False
    first = await store.workflows(prefix=f"{name}/", limit=_SAMPLE)
    return bool(await read_roles(store, [workflow, *(one.workflow for one in first)]))
