"""Finds the keys of an entity among the ids in a store's catalog.

[RUN-ENTITY-KEYS] `keys` lists each key that has a state or an unhandled message, in a stable order.
    Its cost does not grow with the number of requests that a key has had.
"""

from typing import Never, cast

from durable_core import keys
from durable_core.contract import Catalog, Durable, Listed
from durable_core.engines.stores import load_at_least
from durable_flow.entities._records.forms import IDLE, key_in, line_id, line_of
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime import client

_IDS_PER_LINE = 8  # a page reads this many ids for each key that the previous page has found
_LARGEST_PAGE = 500
_LAST_CHARACTER = "\U0010ffff"


async def list_keys(
    store: Catalog, name: str, *, after: str | None = None, limit: int | None = None
) -> list[str]:
    """Returns the keys of the entity `name` that follow the key `after`, as they were sent.

    In the catalog, the workflow of a key is followed by its requests. So pages grow only while they
    find keys, and a page that ends among the requests of a key skips the rest of them.
    """
    found: list[str] = []
    last = None if after is None else line_id(name, after)
    size = _IDS_PER_LINE
    while limit is None or len(found) < limit:
        page = await client.workflows(store, prefix=f"{name}/", after=last, limit=size)
        if not page:
            break
        lines = [listed for listed in page if listed.workflow == line_of(listed.workflow)]
        found += [key_in(line.workflow) for line in lines if await _is_open_line(store, line)]
        last = _end_of_requests(page[-1].workflow)
        size = min(_IDS_PER_LINE * (len(lines) + 1), _LARGEST_PAGE)
    return found[:limit]


async def _is_open_line(store: Catalog, listed: Listed) -> bool:
    """Returns whether a listed workflow is the unfinished workflow of an entity's key.

    An ordinary workflow may have had the entity's name. The status identifies only an idle key, so
    any other needs a read of its start note.
    """
    if listed.state == "finished":
        return False
    if any(wait.key == IDLE for wait in listed.waiting):
        return True
    # a store with entities is a `Durable`
    checkpointer = cast("Durable[Never]", store).checkpointer
    return role_of(await load_at_least(checkpointer, listed.workflow, [keys.STARTED])) == "line"


def _end_of_requests(workflow: str) -> str:
    """Returns the id after which the next page begins: past all requests of a request's key.

    After the id of a key itself, nothing is skipped: other keys can sort before its requests.
    """
    line = line_of(workflow)
    return workflow if workflow == line else max(workflow, f"{line}/{_LAST_CHARACTER}")
