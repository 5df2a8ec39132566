"""The context that follows a request's work, and the step that is running.

A *context* is a small dict of JSON values, such as a request id and a tenant. The context is stored
beside a workflow's input, through the store's codec, and may have 4,096 bytes as JSON.

[RUN-CONTEXT] Every step of a workflow reads the context of the workflow's first start, on every
    pass and after `Again`. Children, `on_failure`, forks, and workflows started by the steps
    inherit the context. A run begun by a message or a call with `waiting_key` has the sender's
    context.
[RUN-CONTEXT-CHOSEN] A `carrying` block that a workflow or an entity enters gives its context to
    the children, the messages to entities and the calls of `then` in the block.
"""

import copy
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any  # noqa: TID251 # see `current_job`

from durable_core.engines.steps import refuse_in_small_engine
from durable_flow.runtime._interface.steps import attempting
lazy from durable_flow.context._carry import Calling, check_carry, starts_carry

__all__ = ["CurrentStep", "carrying", "current_step"]


@dataclass(frozen=True, slots=True)
class CurrentStep:
    """The result of `current_step`.

    Attributes:
        workflow: The id of the workflow or the job.
        name: The name of the step. The step of a job is "run".
        attempt: The number of this attempt, from 1. Without `retry=` the worker retries the whole
            workflow, so each failure of the workflow adds one, and the count starts over whenever
            the workflow records anything new. The death of a worker does not count.
        context: A copy of the context that the caller has sent along, or `{}`.
    """

    workflow: str
    name: str
    attempt: int
    context: Mapping[str, object] = field(hash=False, repr=False)


# `Any` stands for `None`, so that type checkers do not make every caller test for it.
def current_step() -> CurrentStep | Any:
    """Returns the running step's workflow, name, attempt and context, as a `CurrentStep`.

    You can call it in a step function, in its `asyncio.to_thread` calls, and in a context manager
    that `step_context` puts around the step. A thread that you start yourself counts as outside the
    step, unless it runs in a copy of the step's `contextvars`. The context is the dict that the
    workflow's starter has sent along with `carry=` or `carrying`.

    Returns:
        The step, or `None` outside a step, which includes the workflow function. Type checkers do
        not make you test for `None`, so remember it in code that also runs there.

    Example:
        ```python
        def charge(cents: int) -> None:
            step = current_step()
            log.info("%s, attempt %d, for %s", step.workflow, step.attempt, step.context["tenant"])
        ```
    """
    if (attempt := attempting.get()) is None:
        refuse_in_small_engine("current_step")
        return None
    return CurrentStep(
        attempt.workflow, attempt.step, attempt.number, copy.deepcopy(attempt.context)
    )


def carrying(carry: Callable[[], Mapping[str, object] | None], /) -> AbstractContextManager[None]:
    """Sends a context, such as a request id, along with the work that a `with` block starts.

    Steps read it as `current_step().context`. This is what async code uses in place of a
    `BlockingClient`'s `carry=`.

    The context applies to these calls, on any store or client:

    - a workflow's `start` and `start_many`, and its `send` and `ask` with `start=`
    - a job's `delay` and `adelay`
    - an entity's `send` and `ask`
    - `run.child`, `run.children`, `run.send` and `run.ask` in a workflow
    - `request.then` in an entity

    It replaces a client's own `carry` and, inside a step, the context that would be inherited. The
    calls raise `NotEncodable` for a context that is not JSON, and `TooLarge` for a context above
    4,096 bytes, before writing anything.

    Args:
        carry: A function that returns a dict or `None`. It is called at each of these calls.

    Raises:
        Misconfigured: `carry` is not a plain function.

    Example:
        ```python
        with carrying(lambda: {"tenant": tenant.get()}):
            await order.start(store, 42, cart)
        ```
    """
    return starts_carry(Calling(check_carry(carry, "carrying()")))
