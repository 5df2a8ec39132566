"""Warns of an untested Python, and refuses one whose asyncio lacks a detail of the engine."""

import asyncio
from operator import attrgetter

from durable_core.engines.failures import log

_NEWEST_TESTED = (3, 15)
_REQUIRED = (
    "Task._fut_waiter",
    "Future._callbacks",
    "Future._log_traceback",
    "tasks._wait",
)


def require_internals(version: tuple[int, int]) -> None:
    """Raises `ImportError` if an untested version of Python lacks a required part of asyncio."""
    if version <= _NEWEST_TESTED:
        return
    for name in _REQUIRED:
        try:
            attrgetter(name)(asyncio)
        except AttributeError:
            raise ImportError(
                f"durable-flow needs asyncio.{name}, which Python {version[0]}.{version[1]} lacks: "
                f"upgrade durable-flow, or use Python {_NEWEST_TESTED[0]}.{_NEWEST_TESTED[1]}"
            ) from None
    log.warning(
        "durable-flow is tested up to Python %d.%d. On a newer one, a cancellation may skip a "
        "cleanup, and a failed step may not be retried: upgrade durable-flow",
        *_NEWEST_TESTED,
    )
