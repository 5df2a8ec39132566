"""Redis as the source of `durable copy`."""

from durable_redis.copying._source import open_source

__all__ = ["ROWS_VERSION", "open_source"]

ROWS_VERSION = 1
"""The version of the rows, which `durable copy` compares with its own."""
