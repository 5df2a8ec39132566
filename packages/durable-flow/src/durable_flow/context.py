"""The context that follows a request's work, and the step that is running.

A *context* is a small dict of JSON values, such as a request id and a tenant. It is stored beside
a workflow's input, through the store's codec, and may have 4,096 bytes as JSON.

[RUN-CONTEXT] Every step of a workflow reads the context of its first start, on every pass and after
    `Again`. Its children, its `on_failure`, its forks, and what its steps start inherit that. A run
    that a message or a call with `waiting_key` begins has the context of that call.
"""

import copy
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

from durable_core._flow import attempting, starts_carry
from durable_flow._carry import Calling, check_carry

__all__ = ["CurrentStep", "carrying", "current_step"]


@dataclass(frozen=True, slots=True)
class CurrentStep:
    """What `current_step` returns.

    Attributes:
        workflow: The id of the workflow or the job.
        name: The name of the step. That of a job is "run".
        attempt: The number of this attempt, from 1. Without `retry=` the worker retries the whole
            workflow, and this counts its passes since the last one that recorded anything. The
            death of a worker does not count.
        context: What the caller has sent along, or `{}`. It is a copy.
    """

    workflow: str
    name: str
    attempt: int
    context: Mapping[str, object] = field(hash=False, repr=False)


def current_step() -> CurrentStep | None:
    """Returns the step that is running: in its function, its threads and its step contexts.

    Returns:
        `None` outside a step, also in a workflow function.

    Example:
        ```python
        def charge(cents: int) -> None:
            step = current_step()
            log.info("%s, attempt %d, for %s", step.workflow, step.attempt, step.context["tenant"])
        ```
    """
    if (attempt := attempting.get()) is None:
        return None
    return CurrentStep(
        attempt.workflow, attempt.step, attempt.number, copy.deepcopy(attempt.context)
    )


def carrying(carry: Callable[[], Mapping[str, object] | None], /) -> AbstractContextManager[None]:
    """Gives a context to what is started in a block: the form of `carry=` for async code.

    It applies to `start`, `start_many`, `delay`, `adelay`, and to `send` and `ask` with `start=`,
    on any store or client. It replaces a client's own `carry` and, inside a step, the context that
    would be inherited. Those calls raise `NotEncodable` for a context that is not JSON, and
    `TooLarge` for one above the limit, before they write anything.

    Args:
        carry: It is called at each of them, and returns a dict or `None`.

    Raises:
        Misconfigured: `carry` is not a plain function.

    Example:
        ```python
        with carrying(lambda: {"tenant": tenant.get()}):
            await order.start(store, 42, cart)
        ```
    """
    return starts_carry(Calling(check_carry(carry, "carrying()")))
