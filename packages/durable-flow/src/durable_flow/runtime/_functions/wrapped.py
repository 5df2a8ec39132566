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
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")

# asyncio and asgiref have no class for these errors. The texts decide only about the advice.
_NESTED_LOOP = (
    "cannot be called from a running event loop",
    "while another loop is running",
    "event loop is already running",
    "AsyncToSync in the same thread as an async event loop",
)


def call_in_loop(function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
    """Calls a decorated async function in the running event loop, and returns the awaitable.

    Raises:
        RuntimeError: A plain decorator has tried to start another loop.
    """
    try:
        return function(*args, **kwargs)
    except RuntimeError as error:
        if not any(text in str(error) for text in _NESTED_LOOP):
            raise
        raise RuntimeError(
            f"{error}. An async function under a plain decorator is called in the event loop: "
            "remove the decorator that starts a loop, or call the decorated function from a plain "
            "one, and make that the step or the job"
        ) from error
