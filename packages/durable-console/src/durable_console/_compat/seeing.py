"""`durable_console.seeing` of version 0.1."""

from durable_console.cli.listing import list_
from durable_console.cli.read import doctor, schema, show, stats, watch

__all__ = ["doctor", "list_", "schema", "show", "stats", "watch"]
