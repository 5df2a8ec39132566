"""Tracks the running step attempt, and the context that a new workflow inherits at its start.

`durable_flow.context` has the public names, and `durable_flow.runtime.history._context` the stored
form.
"""

from collections.abc import Callable
from contextvars import Context, ContextVar

from durable_core.engines.stores import context_sources
from durable_flow.runtime.history._context import Carried

type Capture = Callable[[str], Carried]
"""Returns the context to store for a workflow id, or raises if that cannot be stored."""


class Attempting:
    """One attempt of a step. Refers to no pass, because a leftover task may keep the attempt.

    Attributes:
        capture: The source of a start's context if the attempt has none. `current_store` sets it.
        raised: The exception that the step function is raising, and the context variables that the
            function had bound.
    """

    __slots__ = ("capture", "context", "has_ended", "number", "raised", "step", "workflow")

    def __init__(self, workflow: str, step: str, number: int, context: Carried) -> None:
        self.workflow = workflow
        self.step = step
        self.number = number
        self.context = context
        self.capture: Capture | None = None
        self.has_ended: bool = False
        self.raised: tuple[BaseException, Context] | None = None


attempting: ContextVar[Attempting | None] = ContextVar("durable_attempting", default=None)

# The innermost block that sets a context for starts, and the step attempt in which that block was
# entered.
carried_block: ContextVar[tuple[Capture, Attempting | None] | None] = ContextVar(
    "durable_carrying", default=None
)


def current_capture() -> Capture | None:
    """Returns where a start gets its context: the enclosing block, or else the running step."""
    attempt = attempting.get()
    if (block := carried_block.get()) is not None and block[1] is attempt:
        return block[0]
    if attempt is not None and attempt.context:
        return lambda _workflow: attempt.context
    return None if attempt is None else attempt.capture


def context_for(workflow: str) -> Carried:
    """Returns the context of a workflow that is started here and now."""
    capture = current_capture()
    return {} if capture is None else capture(workflow)


def context_within(outer: object, workflow: str) -> Carried | None:
    """Returns the context of a block that a workflow function has entered, or `None`.

    `outer` is what `carried_block` held before that function began.
    """
    block = carried_block.get()
    return None if block is None or block is outer else block[0](workflow)


context_sources.append(context_for)
