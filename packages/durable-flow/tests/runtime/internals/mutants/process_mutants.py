"""Wrong engines for what a step inherits from its process, and passes on to a fork."""

from durable_flow.runtime._functions import step_contexts
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-WORK-FORK",
    "durable_flow.runtime.worker._os_signals:_signals_to_reset",
    "a forked process keeps the worker's handlers",
)
def _(_real):
    return set()


@breaks(
    "RUN-STEP-CONTEXT",
    "durable_flow.runtime._functions.step_contexts:due_contexts",
    "steps run without their contexts",
)
def _(_real):
    return ()


@breaks(
    "RUN-STEP-FLASK",
    "durable_flow.runtime._functions.step_contexts:due_contexts",
    "steps share the application context of the worker",
)
def _(real):
    return real() if step_contexts.step_factories.get() else ()
