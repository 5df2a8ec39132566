"""Durable workflows on Postgres."""

import os
from importlib import import_module
from typing import TYPE_CHECKING

from durable_postgres._open import open
from durable_postgres.checkpointer import PostgresCheckpointer
from durable_postgres.durable import PostgresDurable
from durable_postgres.effect import SqlEffect
from durable_postgres.scheduler import PostgresScheduler

__all__ = ["PostgresCheckpointer", "PostgresDurable", "PostgresScheduler", "SqlEffect", "open"]

# Modules that have moved keep their released paths, also as attributes of the package.
_MOVED = ("schema", "sql")
__path__.append(os.path.join(os.path.dirname(__file__), "_compat", "modules"))


def _moved_module(name: str) -> object:
    if name not in _MOVED:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f"{__name__}.{name}")


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _moved_module
