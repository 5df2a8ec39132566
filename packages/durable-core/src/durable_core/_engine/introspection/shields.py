"""Whether a task is shielded from cancellation, by `asyncio.shield` or by a scope of anyio.

Like `introspection`, this reads private details. Without them no task counts as shielded: it gets
`Cancelled` like any other.
"""

import sys

from durable_core._engine.introspection import Task, callback_names, futures_around

_SHIELD = "shield.<locals>._inner_done_callback"


def has_shield(future: object) -> bool:
    """Returns whether `shield` is around a task, or around the `gather` that it is part of."""
    return any(_SHIELD in callback_names(one) for one in (future, *futures_around(future)))


def is_in_shielded_scope(task: Task) -> bool:
    """Returns whether a task is inside a `CancelScope(shield=True)` now."""
    states = getattr(sys.modules.get("anyio._backends._asyncio"), "_task_states", None)
    scope = None if states is None else getattr(states.get(task), "cancel_scope", None)
    while scope is not None and not getattr(scope, "shield", False):
        scope = getattr(scope, "_parent_scope", None)
    return scope is not None
