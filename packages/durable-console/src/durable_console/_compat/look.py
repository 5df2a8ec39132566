"""`durable_console.look` of version 0.1."""

from collections.abc import Sequence
from datetime import datetime

from durable_console._service.reading.queries import (
    FAILING,
    LATE,
    SILENT,
    STUCK,
    Asking,
    Group,
    Result,
    all_in,
    answer_of,
    asked,
    asking,
    awaited,
    body_of,
    check_queue,
    groups,
    late,
    latest,
    moment,
    results,
)
from durable_console._service.reading.search import WorkflowFilter
from durable_core import Store
from durable_core.contract import Listed, State

__all__ = [
    "FAILING",
    "LATE",
    "SILENT",
    "STUCK",
    "Asking",
    "Group",
    "Result",
    "Store",
    "all_in",
    "answer_of",
    "asked",
    "asking",
    "awaited",
    "body_of",
    "broken",
    "check_queue",
    "failed",
    "groups",
    "late",
    "latest",
    "moment",
    "results",
    "stuck",
]


async def broken(store: Store, since: datetime | None, reason: str) -> list[Group]:
    """Returns what failed, by reason; with `since`, also what is retrying."""
    return await WorkflowFilter(since=since, reason=reason).groups(store, error_first=False)


async def failed(
    store: Store,
    *,
    prefix: str = "",
    since: datetime | None = None,
    reason: str = "",
    states: Sequence[State] = ("failed",),
) -> list[Listed]:
    """Returns what failed since a time and with a text in its reason, the latest first."""
    return await WorkflowFilter(prefix=prefix, since=since, reason=reason).failures(store, states)


async def stuck(store: Store, *, prefix: str = "", limit: int) -> list[Listed]:
    """Returns what may need an operator."""
    return list((await WorkflowFilter(prefix=prefix).stuck(store, limit)).workflows)
