"""`durable_console.guard` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _web as _web
from durable_console._web.guard import HEADERS, LOCAL, Guard

__all__ = ["HEADERS", "LOCAL", "Guard"]
