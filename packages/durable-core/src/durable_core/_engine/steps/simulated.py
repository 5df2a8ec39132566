"""Hands the attempts of a step to a `Simulator`."""

from collections.abc import Awaitable, Callable

from durable_core._engine.steps.options import Options
from durable_core._functions.step_contexts import is_internal_step
from durable_core._functions.threads import USES_THREAD, ReturnedLate, is_blocking
from durable_core._values.step_functions import function_of
from durable_core.simulation import SimulatedStep, Simulator


def simulated(
    simulator: Simulator,
    workflow: str,
    key: str,
    function: object,
    options: Options,
    bound: Callable[[], Awaitable[object]],
) -> Callable[[], Awaitable[object]]:
    """Wraps `bound`, which runs one attempt of `function`."""
    if is_internal_step(function):
        return bound
    runner = function_of(bound)
    step = SimulatedStep(workflow, key, function_of(function), options, is_blocking(runner))

    async def attempt() -> object:
        try:
            return await bound()
        except ReturnedLate as late:  # which `StepAttempt` would not know behind a wrapper
            if late.function is not runner:
                raise
            return late.value

    async def run_step() -> object:
        return await simulator.run_step(step, attempt)

    setattr(run_step, USES_THREAD, step.blocks)
    return run_step
