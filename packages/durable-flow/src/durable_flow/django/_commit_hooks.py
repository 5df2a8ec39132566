"""Wraps the way in which Django runs `on_commit` hooks.

It notes which transactions were open before a hook began. It also keeps an `OtherInput` from one
hook from dropping the later hooks.
"""

from contextvars import ContextVar
from functools import partial

from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from durable_flow.workflows import OtherInput

_around: ContextVar[frozenset[str]] = ContextVar("durable_around_hooks", default=frozenset())


def is_around_hook(alias: str) -> bool:
    """Returns whether a hook is running, and the transaction of `alias` began before that hook."""
    return alias in _around.get()


def watch_hooks(connection: BaseDatabaseWrapper, **_: object) -> None:
    """Wraps a new connection's run of its `on_commit` hooks, for which Django has no signal."""
    vars(connection).setdefault("run_and_clear_commit_hooks", partial(_run_hooks, connection))


def _run_hooks(connection: BaseDatabaseWrapper) -> None:
    initialized = connections.all(initialized_only=True) if connection.run_on_commit else ()
    token = _around.set(frozenset(one.alias for one in initialized if one.in_atomic_block))
    try:
        _run_past_other_inputs(connection)
    finally:
        _around.reset(token)


def _run_past_other_inputs(connection: BaseDatabaseWrapper) -> None:
    """Raises the first `OtherInput` once all hooks have run: the rows are committed by now."""
    # Django removes each hook from this list before it calls it, so the list has the remaining
    # ones.
    waiting = connection.run_on_commit
    first: OtherInput | None = None
    while True:
        try:
            type(connection).run_and_clear_commit_hooks(connection)
        except OtherInput as refused:
            first = first or refused
            connection.run_on_commit = waiting
        else:
            break
    if first is not None:
        raise first
