"""Redis as the source of `durable copy`, which imports this module by name."""

from durable_redis._copy.source import open_source

__all__ = ["ROWS_VERSION", "open_source"]

ROWS_VERSION = 1
