"""One pass of a workflow, for tests that look at passes."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import cast

from durable_core.contract import Checkpointer, Durable
from durable_core.errors import DurableError
from durable_flow.entities._testing import refuse_entity
from durable_flow.runtime.client import monotonic_of
from durable_flow.runtime.execution import BUDGET, StepInterceptor
from durable_flow.runtime.run import Run
from durable_flow.testing._passes import ALIVE, Outcome, resume


async def one_pass[E, T](
    store: Durable[E] | Checkpointer[E],
    workflow: str,
    body: Callable[[Run[E]], Awaitable[T]],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
) -> Outcome[T]:
    """Claims a workflow, advances it by one pass, releases it, and returns how the pass ended.

    No outcome is recorded, and nothing is asked of the scheduler.

    Raises: `DurableError` when another pass holds the workflow, and whatever `resume` raises.
    """
    refuse_entity(body, "one_pass")
    return await intercepted_pass(store, workflow, body, None, budget=budget, alive=alive)


async def intercepted_pass[E, T](
    store: Durable[E] | Checkpointer[E],
    workflow: str,
    body: Callable[[Run[E]], Awaitable[T]],
    interceptor: StepInterceptor[E] | None,
    *,
    budget: timedelta,
    alive: timedelta,
) -> Outcome[T]:
    """Like `one_pass`, with an interceptor for its steps."""
    # `store` is a `Durable` if it has a `checkpointer`, and otherwise it is a `Checkpointer`
    # itself.
    durable = cast("Durable[E]", store) if hasattr(store, "checkpointer") else None
    checkpointer = cast("Checkpointer[E]", store) if durable is None else durable.checkpointer
    holder = await checkpointer.claim(workflow, budget, alive)
    if holder is None:
        raise DurableError(f"workflow {workflow!r} is held by another pass")
    try:
        return await resume(
            checkpointer,
            holder,
            body,
            budget=budget,
            alive=alive,
            durable=durable,
            monotonic=monotonic_of(store),
            interceptor=interceptor,
        )
    finally:
        await checkpointer.release(holder)
