"""Inspect and manage workflows: `console(store)` for an application, and the `durable` CLI."""

# The former paths of modules, such as `cli`. This comes first: a thread that imports one of
# them does not wait for the thread that runs this file.
__path__.append(f"{__path__[0]}/_compat")

# ruff: noqa: E402
from importlib import import_module
from typing import TYPE_CHECKING

from durable_console import _compat

if TYPE_CHECKING:
    from durable_console._web import console

__all__ = ["console"]


def __getattr__(name: str) -> object:
    """Imports the web console and the former modules lazily, so that the CLI starts faster."""
    if name == "console":
        from durable_console._web import console

        return console
    if name in _compat.FORMER_MODULES:
        return import_module(f"{__name__}.{name}")
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
