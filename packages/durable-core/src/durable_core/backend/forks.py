"""Runs a store's fork hook after every blocking client has closed its own store.

Python calls the hooks before a fork in the reverse order of their registration. A store is imported
late, so a hook of its own would come first, and a client could no longer close the store.
"""

import os
import re
import sys
from collections.abc import Callable
from importlib import import_module

from durable_core.backend._subprocesses import is_starting_plain_subprocess

__all__ = ["call_before_fork", "unless_exec_follows"]

_hooks: list[Callable[[], None]] = []


def call_before_fork(hook: Callable[[], None]) -> None:
    """Has a function called before each fork, once the blocking clients are closed.

    Use it in place of `os.register_at_fork(before=...)` if the function holds up calls of a store.
    """
    _hooks.append(hook)


def unless_exec_follows(hook: Callable[[], None]) -> Callable[[], None]:
    """Wraps a fork hook, so that it is skipped if the child will only execute another program.

    Unlike asyncio's own event loop, uvloop calls the hooks for every subprocess, so a hook that
    waits would stop the event loop. With uvloop 0.24 or later, this skips it for the subprocesses
    of asyncio and anyio, unless they have a `preexec_fn`. If another hook undoes this one after the
    fork, wrap that too.

    Example:
        call_before_fork(unless_exec_follows(disconnect))
        os.register_at_fork(after_in_parent=unless_exec_follows(reconnect))
    """

    def call_hook() -> None:
        if not (is_starting_plain_subprocess(__name__) and _uvloop_skips_child_hooks()):
            hook()

    return call_hook


def _uvloop_skips_child_hooks() -> bool:
    """Before 0.24, uvloop also calls the application's hooks in the child.

    One that uses SQLite would wait forever for a mutex that a store's thread had at the fork.
    """
    version = getattr(sys.modules.get("uvloop"), "__version__", "")
    return [int(number) for number in re.findall(r"\d+", version)] >= [0, 24]


def _call_hooks() -> None:
    for hook in _hooks:
        hook()


if hasattr(os, "register_at_fork"):
    # Import this module first, so that its fork hook runs after ours. That hook takes a lock that a
    # store's calls may need.
    import_module("concurrent.futures.thread")
    os.register_at_fork(before=_call_hooks)
