"""Postgres as the source and the target of `durable copy`."""

from durable_postgres.copying._source import open_source
from durable_postgres.copying._target import open_target

__all__ = ["ROWS_VERSION", "open_source", "open_target"]

ROWS_VERSION = 1
"""The version of the rows, which `durable copy` compares with its own."""
