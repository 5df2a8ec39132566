"""Durable workflows on SQLite."""

# The former paths of modules, such as `sql`. This comes first: a thread that imports one of
# them does not wait for the thread that runs this file.
__path__.append(f"{__path__[0]}/_compat/modules")

# ruff: noqa: E402
from importlib import import_module
from typing import TYPE_CHECKING

from durable_sqlite._connection import SqliteConnection
from durable_sqlite._open import open
from durable_sqlite.checkpointer import SqliteCheckpointer
from durable_sqlite.durable import SqliteDurable
from durable_sqlite.effect import EffectCursor, SqliteEffect
from durable_sqlite.scheduler import SqliteScheduler

__all__ = [
    "EffectCursor",
    "SqliteCheckpointer",
    "SqliteConnection",
    "SqliteDurable",
    "SqliteEffect",
    "SqliteScheduler",
    "open",
]

# Modules that have moved keep their released paths, also as attributes of the package.
_MOVED = ("schema", "sql")


def _moved_module(name: str) -> object:
    if name not in _MOVED:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f"{__name__}.{name}")


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _moved_module
