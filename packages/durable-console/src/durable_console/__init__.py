"""See and steer the workflows of a durable store: `console(store)` for an application, and the
`durable` command.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from durable_console.web import console

__all__ = ["console"]


def __getattr__(name: str) -> object:
    """Loads the pages when they are asked for: the command starts quicker without them."""
    if name != "console":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from durable_console.web import console

    return console
