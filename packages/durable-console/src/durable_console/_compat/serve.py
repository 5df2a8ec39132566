"""`durable_console.serve` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli.serve import serve

__all__ = ["serve"]
