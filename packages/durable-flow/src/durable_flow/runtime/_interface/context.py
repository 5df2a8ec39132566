"""The context that a start takes along: a small dict, such as the id of a request."""

lazy from durable_flow.runtime._operations.carrying import (
    Capture,
    carried_block,
    context_for,
    context_within,
    current_capture,
)
lazy from durable_flow.runtime.history._context import context_at, with_context

__all__ = [  # noqa: RUF022 - by subject
    # Where it comes from
    "context_for",  # returns the context for a workflow that is started here and now
    "current_capture",  # returns the function that `context_for` would call
    "Capture",  # the type of that function
    "carried_block",  # a context variable with the function of the enclosing block
    "context_within",  # returns the context of a block in a workflow function
    # How it is stored
    "with_context",  # adds it to the note of a start, or to a message
    "context_at",  # reads it from such a record
]
