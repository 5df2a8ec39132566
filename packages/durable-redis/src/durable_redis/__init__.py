"""Durable workflows on Redis and Valkey."""

from __future__ import annotations

import os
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
__path__.append(os.path.join(os.path.dirname(__file__), "_compat", "modules"))


def _moved_module(name: str) -> object:
    if name not in _MOVED:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f"{__name__}.{name}")


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _moved_module
