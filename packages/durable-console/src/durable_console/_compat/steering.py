"""`durable_console.steering` of version 0.1."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli.bulk import cancel_, delete, revive, sweep
from durable_console._cli.write import answer, fork_, send, supply, wake

__all__ = ["answer", "cancel_", "delete", "fork_", "revive", "send", "supply", "sweep", "wake"]
