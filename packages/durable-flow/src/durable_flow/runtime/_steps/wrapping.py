"""Puts the step contexts around the attempts of a step, and hands them to a `Simulator`."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from durable_core.engines.values import function_of
from durable_core.simulation import SimulatedStep, Simulator
from durable_flow.runtime._functions.step_contexts import (
    await_in_contexts,
    due_contexts,
    is_internal_step,
)
from durable_flow.runtime._functions.threads import USES_THREAD, ReturnedLate, is_blocking


def wrapped(
    workflow: str,
    key: str,
    function: object,
    options: Mapping[str, object],
    bound: Callable[[], Awaitable[object]],
) -> Callable[[], Awaitable[object]]:
    """Wraps `bound`, which runs one attempt of `function`."""
    has_contexts = due_contexts() and not is_internal_step(function)
    # A blocking step enters the contexts in its own thread instead.
    if has_contexts and not is_blocking(function_of(bound)):
        bound = partial(await_in_contexts, bound)
    if (simulator := Simulator.current) is not None and not is_internal_step(function):
        bound = _simulated(simulator, workflow, key, function, options, bound)
    return bound


def _simulated(
    simulator: Simulator,
    workflow: str,
    key: str,
    function: object,
    options: Mapping[str, object],
    bound: Callable[[], Awaitable[object]],
) -> Callable[[], Awaitable[object]]:
    runner = function_of(bound)
    step = SimulatedStep(workflow, key, function_of(function), options, is_blocking(runner))

    async def attempt() -> object:
        try:
            return await bound()
        except ReturnedLate as late:
            # The engine would not recognize this result behind the simulator's wrapper, so unwrap
            # it here.
            if late.function is not runner:
                raise
            return late.value

    async def run_step() -> object:
        return await simulator.run_step(step, attempt)

    setattr(run_step, USES_THREAD, step.blocks)
    return run_step
