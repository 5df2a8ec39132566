"""`durable_console.look` of version 0.1."""

from datetime import datetime

from durable_console._service.queries import (
    FAILING,
    LATE,
    SILENT,
    STUCK,
    Asking,
    Group,
    Result,
    WorkflowFilter,
    all_in,
    answer_of,
    asked,
    asking,
    awaited,
    body_of,
    check_queue,
    failed,
    groups,
    late,
    latest,
    moment,
    results,
    stuck,
)
from durable_core import Store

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
    return await WorkflowFilter(since=since, reason=reason).groups(store)
