"""The context that a new workflow inherits: a small dict, such as the id of a request."""

lazy from durable_flow.runtime._operations.carrying import (
    Capture,
    carried_block,
    context_for,
    context_within,
    current_capture,
)
lazy from durable_flow.runtime.history._context import context_at, with_context

__all__ = [  # noqa: RUF022 - by subject
    # Where the context comes from
    "context_for",  # returns the context for a workflow that is started here and now
    "current_capture",  # returns the function that `context_for` would call
    "Capture",  # the type of a function that returns a context
    "carried_block",  # a context variable with the `Capture` of the enclosing block
    "context_within",  # returns the context of a block in a workflow function
    # How the context is stored
    "with_context",  # adds the context to the record of a start, or to a message
    "context_at",  # reads the context from a start's record or a message
]
