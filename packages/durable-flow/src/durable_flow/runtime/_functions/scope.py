"""Tells whose code is running: a workflow function's, a step's, or neither."""

from contextvars import ContextVar
from weakref import ref

scope: ContextVar[object] = ContextVar("durable_scope", default=None)
"""Where code runs: the pass's marker object in a workflow function, and a call's name in a call."""

running: ContextVar[ref[object] | None] = ContextVar("durable_run", default=None)
"""The current run in a workflow function and in its steps, and `None` elsewhere.

It is a weak reference, because a task that a step function leaves behind, as a connection pool
does, keeps the variable forever.
"""
