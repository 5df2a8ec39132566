"""Wrong engines for plain functions as steps and as bodies."""

from contextlib import nullcontext

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-STEP-PLAIN",
    "durable_flow.runtime._functions.threads:as_async",
    "a plain function runs in the event loop",
)
def _(_real, function):
    async def effect(*args):
        return function(*args)

    return effect


@breaks(
    "RUN-STEP-EXECUTOR",
    "durable_flow.runtime._functions.threads:step_executor",
    "the application's executor is ignored",
)
def _(_real, _executor):
    return nullcontext()


@breaks(
    "RUN-COMPILED",
    "durable_flow.runtime._functions.workflow_functions:_refuse_compiled",
    "a compiled function runs",
)
@breaks(
    "RUN-BODY",
    "durable_flow.runtime._functions.workflow_functions:check_workflow_function",
    "no signature is refused",
)
def _(_real, _body):
    return None
