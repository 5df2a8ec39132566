"""Finds deadlocks between an entity's request and a workflow. [RUN-ENTITY-CIRCLE]"""

from dataclasses import replace
from typing import NamedTuple

from durable_console._service.reading.concurrency import together
from durable_console._service.reading.search import WorkflowFilter
from durable_core import Store
from durable_core.contract import Listed
from durable_flow.entities._records.circles import Circle, find_circle
from durable_flow.entities._records.forms import line_of
from durable_flow.entities._records.seen import is_busy_line

MOST_SEARCHED = 20_000  # the most sleeping workflows that one search reads
_PAGE = 1_000
_AT_ONCE = 50


class Circles(NamedTuple):
    """What a search has found, with the members that match its filters."""

    found: list[Circle]
    members: list[Listed]
    is_complete: bool


async def search(store: Store, selection: WorkflowFilter) -> Circles:
    """Searches for deadlocks, starting from the open request of each busy entity key."""
    if not {"sleeping", "waiting"} & {*selection.states}:
        return Circles([], [], is_complete=True)
    requests, is_complete = await _open_requests(store)
    circles = Circles([], [], is_complete)
    for first in range(0, len(requests), _AT_ONCE):
        batch = requests[first : first + _AT_ONCE]
        found = await together(*(find_circle(store.checkpointer, one) for one in batch))
        for circle in filter(None, found):
            if members := await _matching(store, selection, circle):
                circles.found.append(circle)
                circles.members.extend(members)
    return circles


async def _open_requests(store: Store) -> tuple[list[str], bool]:
    requests: list[str] = []
    after = None
    for _ in range(MOST_SEARCHED // _PAGE):
        page = await WorkflowFilter(state="sleeping").page(store, _PAGE, after)
        for line in filter(is_busy_line, page.workflows):
            requests += [wait.key for wait in line.waiting if line_of(wait.key) == line.workflow]
        if not page.has_more:
            return requests, True
        after = page.workflows[-1].workflow
    return requests, False


async def _matching(store: Store, selection: WorkflowFilter, circle: Circle) -> list[Listed]:
    members: list[Listed] = []
    for workflow in circle.request, circle.asker:
        if workflow.startswith(selection.prefix):
            page = await replace(selection, prefix=workflow).page(store, 1)
            members += [one for one in page.workflows if one.workflow == workflow]
    return members
