"""`durable_console.cli` of versions 0.1 and 0.2, which the scripts that they installed import."""

from durable_console._compat import forward

forward(__name__, "cli")
