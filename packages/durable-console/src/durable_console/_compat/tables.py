"""`durable_console.tables` of version 0.1."""

from durable_console.cli.tables import (
    doing,
    findings,
    groups,
    record,
    stats,
    table,
    told,
    workflow,
    workflows,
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
