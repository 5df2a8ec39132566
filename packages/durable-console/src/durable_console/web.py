"""The former path of `durable_console.console`. It is not in `_compat`, so type checkers see it."""

from durable_console._compat import forward
from durable_console._web import console

__all__ = ["console"]

forward(__name__, "web")
