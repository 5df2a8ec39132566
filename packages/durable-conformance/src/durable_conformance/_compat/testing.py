"""`one_pass` of the first release, which raises `Swallowed` and returns `Blocked`."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import cast

from durable_core.client import monotonic_of
from durable_core.contract import Checkpointer, Durable, E, T
from durable_core.errors import DurableError
from durable_core.execution import ALIVE, BUDGET, Outcome, resume
from durable_core.run import Run


async def one_pass(
    store: Durable[E] | Checkpointer[E],
    workflow: str,
    body: Callable[[Run[E]], Awaitable[T]],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
) -> Outcome[T]:
    """Claims a workflow, calls `durable_core.resume`, and releases it. Raises: `DurableError` when another pass holds it."""
    checkpointer = cast("Checkpointer[E]", getattr(store, "checkpointer", store))
    holder = await checkpointer.claim(workflow, budget, alive)
    if holder is None:
        raise DurableError(f"workflow {workflow!r} is held by another pass")
    try:
        return await resume(checkpointer, holder, body, budget=budget, alive=alive, monotonic=monotonic_of(store))
    finally:
        await checkpointer.release(holder)
