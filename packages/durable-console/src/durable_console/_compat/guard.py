"""`durable_console.guard` of version 0.1."""

from durable_console._web.guard import HEADERS, LOCAL, Guard

__all__ = ["HEADERS", "LOCAL", "Guard"]
