"""The requirements for a workflow function, and the errors for other functions.

[RUN-BODY] A workflow function takes only the run, and returns an awaitable. A function that takes
    the input as a parameter, or is not async and makes the run's calls, is refused with an error
    advising a decorator. A worker refuses the function at startup if the signature shows the
    mistake.
"""

from durable_core._engine.functions.unawaited import NotAwaited, check_all_awaited
from durable_core._engine.functions.workflow_functions import (
    NOT_GIVEN,
    TypedWorkflow,
    call_workflow_function,
    check_workflow_function,
    resolve_child,
    resolve_children,
    result_as_declared,
)

__all__ = [
    "NOT_GIVEN",
    "NotAwaited",
    "TypedWorkflow",
    "call_workflow_function",
    "check_all_awaited",
    "check_workflow_function",
    "resolve_child",
    "resolve_children",
    "result_as_declared",
]
