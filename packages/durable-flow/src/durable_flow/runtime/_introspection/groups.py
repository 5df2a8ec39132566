"""Finds the task group that has called the loop. Tests: `test_task_group_order.py`."""

from durable_flow.runtime._introspection.callers import frame_above

_CREATORS = "create_task", "_spawn"  # the methods of asyncio's group, and of anyio's
_SETS = "_tasks", "_child_scopes"  # the second is that of anyio's cancel scope
_MOST_FRAMES = 12  # between such a method and this module: the engine's, and those of tools


def sets_of_calling_group() -> list[tuple[object, str]]:
    """Returns the plain sets that the group iterates to cancel, as owner and attribute."""
    group = _calling_group()
    if group is None:
        return []
    owner: object = getattr(group, "cancel_scope", group)
    return [(owner, name) for name in _SETS if type(getattr(owner, name, None)) is set]


def _calling_group() -> object:
    frame = frame_above(1)
    for _ in range(_MOST_FRAMES):
        if frame is None:
            break
        if frame.f_code.co_name in _CREATORS:
            caller: object = frame.f_locals.get("self")
            if any(base.__name__ == "TaskGroup" for base in type(caller).__mro__):
                return caller
        frame = frame.f_back
    return None
