"""Runs single passes of a workflow: for test tools, and applications with their own queue.

| module | job |
| --- | --- |
| `_passes` | `resume` and `execute_pass` |
| `replay_check`, `_replay` | checks a workflow function against a real history |
| `ends` | waits for the end of a workflow that is no child |
| `limits`, `_guarded` | what a limit needs besides the gate hook |
| `_holds` | frees the slots of `run.hold` after a pass |
| `_saga_pass` | the interface of flow's `Saga` |
| `frames` | tells a tool where the engine's frames are |
| `transactional` | for ORMs: steps whose writes commit with their record |
"""

from durable_core import Blocked, Completed, Outcome, Sleeping
from durable_core.engines.steps import folded
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.passes import BUDGET, ActivePass, PassResult
from durable_flow.runtime._engine.passes.read_ahead import ReadAhead
from durable_flow.runtime._functions.step_contexts import step_context
from durable_flow.runtime._functions.streams import redirect_tell
from durable_flow.runtime._functions.threads import step_executor
from durable_flow.runtime._functions.wrapped import call_in_loop
from durable_flow.runtime._introspection.decorators import starts_event_loop
from durable_flow.runtime.execution._passes import (
    ALIVE,
    check_storable,
    execute_pass,
    read_ahead,
    resume,
)

__all__ = [
    "ALIVE",
    "BUDGET",
    "ActivePass",
    "Blocked",
    "Completed",
    "Outcome",
    "PassResult",
    "ReadAhead",
    "Sleeping",
    "StepInterceptor",
    "call_in_loop",
    "check_storable",
    "execute_pass",
    "folded",
    "read_ahead",
    "redirect_tell",
    "resume",
    "starts_event_loop",
    "step_context",
    "step_executor",
]
