"""`durable_console.tables` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli.tables import (
    doing,
    findings,
    groups,
    record,
    stats,
    table,
    workflows,
)
from durable_console._cli.tables import (
    stream_entry as told,
)
from durable_console._compat._workflow_text import workflow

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
