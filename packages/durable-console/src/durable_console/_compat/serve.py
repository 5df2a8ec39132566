"""`durable_console.serve` of version 0.1."""

from durable_console._cli.serve import serve

__all__ = ["serve"]
