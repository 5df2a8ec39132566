"""`durable_console.seeing` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli.listing import list_
from durable_console._cli.read import doctor, schema, show, stats, watch

__all__ = ["doctor", "list_", "schema", "show", "stats", "watch"]
