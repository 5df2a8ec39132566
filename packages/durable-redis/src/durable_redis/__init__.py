"""Durable workflows on Redis and Valkey."""

# The former paths of modules, such as `schema`. This comes first: a thread that imports one of
# them does not wait for the thread that runs this file.
__path__.append(f"{__path__[0]}/_compat/modules")

# ruff: noqa: E402
from importlib import import_module
from typing import TYPE_CHECKING

from durable_redis._open import open
from durable_redis.checkpointer import RedisCheckpointer
from durable_redis.durable import RedisDurable
from durable_redis.effect import LuaEffect
from durable_redis.scheduler import LEASE, RedisScheduler, RedisStreamScheduler

__all__ = [
    "LEASE",
    "LuaEffect",
    "RedisCheckpointer",
    "RedisDurable",
    "RedisScheduler",
    "RedisStreamScheduler",
    "open",
]

# Modules that have moved keep their released paths, also as attributes of the package.
_MOVED = ("schema",)


def _moved_module(name: str) -> object:
    if name not in _MOVED:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f"{__name__}.{name}")


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _moved_module
