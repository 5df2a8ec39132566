"""Calls an async step function that has a plain decorator.

    @logged  # returns a plain function, which returns the coroutine
    async def fetch(): ...

    await run.step("fetch", fetch)

Tests: `test_step_wrapped.py`.

[RUN-STEP-WRAPPED] A plain decorator whose code calls `asyncio.run` or the like runs in a thread.
    Any other decorator around an async function is called in the event loop, which the decorator
    may need. If such a decorator starts a loop after all, the error names the remedy.
"""

from collections.abc import Callable

from durable_core.engines.steps import is_nested_loop


def call_in_loop[**P, R](function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
    """Calls a decorated async function in the running event loop, and returns the awaitable.

    Raises:
        RuntimeError: A plain decorator has tried to start another loop.
    """
    try:
        return function(*args, **kwargs)
    except RuntimeError as error:
        if not is_nested_loop(error):
            raise
        raise RuntimeError(
            f"{error}. An async function under a plain decorator is called in the event loop: "
            "remove the decorator that starts a loop, or call the decorated function from a plain "
            "one, and make that the step or the job"
        ) from error
