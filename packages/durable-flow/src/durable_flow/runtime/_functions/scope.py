"""Tells whose code is running: a workflow function's, a step's, or neither."""

from contextvars import ContextVar
from weakref import ref

scope: ContextVar[object] = ContextVar("durable_scope", default=None)
"""Where code runs: the mark of a pass in its branches, and the name of the call inside a call."""

running: ContextVar[ref[object] | None] = ContextVar("durable_run", default=None)
"""Is set in a workflow function and in its steps, and `None` elsewhere.

It holds a weak reference to the run, because a task that a step function leaves behind, as a
connection pool does, keeps it forever.
"""
