"""Lets a store stand still for a fork, after every blocking client has closed its own.

Python calls the hooks before a fork in the reverse order of their registration. A store is imported
late, so a hook of its own would come first, and a client could no longer close the store.
"""

import os
from collections.abc import Callable
from importlib import import_module

__all__ = ["call_before_fork"]

_hooks: list[Callable[[], None]] = []


def call_before_fork(hook: Callable[[], None]) -> None:
    """Has a function called before each fork, once the blocking clients are closed.

    Use it in place of `os.register_at_fork(before=...)` if the function holds up calls of a store.
    """
    _hooks.append(hook)


def _call_hooks() -> None:
    for hook in _hooks:
        hook()


if hasattr(os, "register_at_fork"):
    # Its hook has to come later, because it takes a lock that a store's calls may need.
    import_module("concurrent.futures.thread")
    os.register_at_fork(before=_call_hooks)
