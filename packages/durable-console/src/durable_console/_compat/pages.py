"""`durable_console.pages` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _web as _web
from durable_console._web.pages import (
    MOST_ROWS,
    Alike,
    Bar,
    Hour,
    drawn,
    environment,
    facts,
    hour,
    plain,
    visible,
    worker_names,
)
from durable_console._web.pages import (
    stream_excerpts as told,
)

__all__ = [
    "MOST_ROWS",
    "Alike",
    "Bar",
    "Hour",
    "drawn",
    "environment",
    "facts",
    "hour",
    "plain",
    "told",
    "visible",
    "worker_names",
]
