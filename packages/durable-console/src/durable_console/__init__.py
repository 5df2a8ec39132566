"""Inspect and manage workflows: `console(store)` for an application, and the `durable` CLI."""

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from durable_console.web import console

__all__ = ["console"]

# the module paths of version 0.1, such as `words`
__path__.append(os.path.join(os.path.dirname(__file__), "_compat"))


def __getattr__(name: str) -> object:
    """Imports the web console lazily, so that the CLI starts faster."""
    if name != "console":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from durable_console.web import console

    return console
