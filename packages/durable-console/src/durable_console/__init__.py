"""Inspect and manage workflows: `console(store)` for an application, and the `durable` CLI."""

import os
from importlib import import_module
from typing import TYPE_CHECKING

from durable_console import _compat

if TYPE_CHECKING:
    from durable_console._web import console

__all__ = ["console"]

# the module paths of earlier releases, such as `cli` and `words`
__path__.append(os.path.join(os.path.dirname(__file__), "_compat"))


def __getattr__(name: str) -> object:
    """Imports the web console and the former modules lazily, so that the CLI starts faster."""
    if name == "console":
        from durable_console._web import console

        return console
    if name in _compat.FORMER_MODULES:
        return import_module(f"{__name__}.{name}")
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
