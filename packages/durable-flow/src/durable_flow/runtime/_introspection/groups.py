"""Finds the task group that is creating a task. Tests: `test_task_group_order.py`."""

from durable_flow.runtime._introspection.callers import frame_above

_CREATORS = "create_task", "_spawn"  # the methods of asyncio's group, and of anyio's
_SETS = "_tasks", "_child_scopes"  # the second is that of anyio's cancel scope
# How many frames to search for one of `_CREATORS`. Those between are of the engine and of tools.
_MOST_FRAMES = 12


def sets_of_calling_group() -> list[tuple[object, str]]:
    """Returns the sets over which the calling task group iterates when it cancels its tasks.

    Each is given as its owner and the name of the attribute. Only a plain `set` is returned.
    """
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
