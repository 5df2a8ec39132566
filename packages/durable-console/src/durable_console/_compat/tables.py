"""`durable_console.tables` of version 0.1."""

from durable_console._cli.tables import (
    doing,
    findings,
    groups,
    record,
    stats,
    table,
    workflow,
    workflows,
)
from durable_console._cli.tables import (
    stream_entry as told,
)

__all__ = [
    "doing",
    "findings",
    "groups",
    "record",
    "stats",
    "table",
    "told",
    "workflow",
    "workflows",
]
