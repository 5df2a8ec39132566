"""Postgres as the source and the target of `durable copy`, which imports this module by name."""

from durable_postgres._copy.source import open_source
from durable_postgres._copy.target import open_target

__all__ = ["ROWS_VERSION", "open_source", "open_target"]

ROWS_VERSION = 1
