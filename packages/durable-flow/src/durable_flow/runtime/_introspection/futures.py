"""The exception of a future, and the `gather`, `wait` or `shield` around the future."""

import asyncio
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from contextvars import Context
from types import FunctionType, MethodType

from durable_flow.runtime._introspection.owners import RUNTIME, TOOLS

WAIT_CALLBACK = "_wait.<locals>._on_completion"  # notifies `asyncio.wait` of a task's end
_COMPLETION = "_AsCompletedIterator._handle_completion"  # notifies `as_completed` of a task's end
# The callbacks with which a task ends the future of a `gather` or a `shield`.
_SHIELD = "shield.<locals>._inner_done_callback"
PASS_OUTWARDS = ("gather.<locals>._done_callback", _SHIELD)
# In Python 3.15.0, a cancelled `shield` leaves these callbacks on its task. 3.15.1 leaves none.
_SHIELD_LOG = getattr(asyncio.tasks, "_log_on_exception", None)
_LEFT_BY_SHIELD = ("_log_on_exception", "shield.<locals>._clear_awaited_by_callback")


def has_unretrieved_error(future: object) -> bool:
    """Returns whether a future has an exception that was never retrieved; `False` if unknown."""
    return getattr(future, "_log_traceback", False)


def error_in(future: object) -> BaseException | None:
    """Returns the exception of a future without retrieving it; `None` if not visible."""
    return getattr(future, "_exception", None)


@contextmanager
def peeking(future: asyncio.Future[object]) -> Generator[None]:
    """Lets the block read the exception of a future without marking it as retrieved."""
    error = error_in(future)
    if error is None:
        yield
        return

    def raise_error() -> None:
        raise error

    before = {name: getattr(future, name) for name in ("exception", "result")}
    for name, method in zip(before, (lambda: error, raise_error), strict=True):
        setattr(future, name, method)
    try:
        yield
    finally:
        for name, method in before.items():
            delattr(future, name)
            if getattr(future, name) != method:  # the instance had its own attribute, so restore it
                setattr(future, name, method)


def callbacks_of(future: object) -> list[tuple[FunctionType, Context]]:
    """Returns the done callbacks of a future, each with its context; none if not visible."""
    return list(getattr(future, "_callbacks", None) or ())


def is_onlooker(callback: Callable[..., object]) -> bool:
    """Returns whether a callback is a monitoring tool's, or is left over from a `shield`."""
    if type(callback) is not FunctionType:
        return False
    return callback.__qualname__ in _LEFT_BY_SHIELD or str(callback.__module__).startswith(TOOLS)


def is_of_as_completed(callback: Callable[..., object]) -> bool:
    """Returns whether a callback tells `as_completed` of a task's end; `False` if unknown."""
    # Checked first, because reading the name of a built-in is slow.
    is_python = type(callback) in (FunctionType, MethodType)
    return is_python and getattr(callback, "__qualname__", "") == _COMPLETION


def is_shield_log(callback: object) -> bool:
    """Returns whether a callback only logs the exception behind a cancelled `shield`."""
    return callback is _SHIELD_LOG


def futures_around(future: object) -> Iterator[asyncio.Future[object]]:
    """Returns the `gather`s and `shield`s that a future is in; none if not visible."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__qualname__", "") in PASS_OUTWARDS:
            outer = _closure_of(callback).get("outer")
            if asyncio.isfuture(outer):
                yield outer
                yield from futures_around(outer)


def has_error_gathered(future: object) -> bool:
    """Returns whether a `gather` around a future has `return_exceptions`; `False` if unknown."""
    return any(
        _closure_of(callback).get("return_exceptions")
        for one in (future, *futures_around(future))
        for callback, _ in getattr(one, "_callbacks", None) or ()
        if getattr(callback, "__qualname__", "") in PASS_OUTWARDS
    )


def waits_around(future: object) -> list[asyncio.Future[object]]:
    """Returns the internal future on which each `asyncio.wait` for this future sleeps."""
    waiters = [
        _closure_of(callback).get("waiter")
        for callback, _ in callbacks_of(future)
        if getattr(callback, "__qualname__", "") == WAIT_CALLBACK
    ]
    return [waiter for waiter in waiters if asyncio.isfuture(waiter)]


def _closure_of(function: FunctionType) -> dict[str, object]:
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    return {name: cell.cell_contents for name, cell in cells}


def callback_names(future: object) -> list[str]:
    """Returns the names of a future's done callbacks.

    It leaves out those of the engine's `lane` package, of monitoring tools, and of a cancelled
    `shield`.
    """
    return [
        getattr(callback, "__qualname__", "")
        for callback, _ in callbacks_of(future)
        if not is_onlooker(callback)
        and not type(callback).__module__.startswith("durable_flow.runtime._engine.lane.")
    ]


def has_failed_sibling(task: object) -> bool:
    """Returns whether a task of the same `TaskGroup` has raised, and the group has yet to react."""
    owners = (getattr(callback, "__self__", None) for callback, _ in callbacks_of(task))
    groups = (owner for owner in owners if isinstance(owner, asyncio.TaskGroup))
    siblings = (sibling for group in groups for sibling in getattr(group, "_tasks", None) or ())
    return any(error_in(sibling) is not None for sibling in siblings)


def is_awaited(future: object) -> bool:
    """Returns whether a task waits for a future. A task group does once its block has ended."""
    for callback, _ in callbacks_of(future):
        owner = getattr(callback, "__self__", None)
        is_own = str(getattr(callback, "__module__", "")).startswith(RUNTIME)
        if isinstance(owner, asyncio.TaskGroup):
            if getattr(owner, "_exiting", True):
                return True
        elif not is_own and not is_onlooker(callback):
            return True
    return False


def pending_in(future: object) -> list[object]:
    """Returns the pending futures that a `gather` or `shield` stands for, or the future itself.

        await asyncio.shield(run.awaiting("paid", bool))

    The task awaits the shield's own future. The shield's future would count as something outside
    the workflow, and keep the pass from suspending. Test: `test_suspend_settle_through_a_shield`.
    """
    if not asyncio.isfuture(future):
        return [future]
    if future.done():
        return []
    if (gathered := getattr(future, "_children", None)) is not None:
        return [leaf for child in gathered for leaf in pending_in(child)]
    for callback, _ in getattr(future, "_callbacks", None) or ():
        is_shield = getattr(callback, "__qualname__", "") == "shield.<locals>._outer_done_callback"
        if is_shield and "inner" in (variables := _closure_of(callback)):
            return pending_in(variables["inner"])
    return [future]


def has_shield(future: object) -> bool:
    """Returns whether `shield` is around a task, or around the `gather` of the task.

    Without the detail no task counts as shielded: the task gets `Cancelled` like any other.
    """
    return any(_SHIELD in callback_names(one) for one in (future, *futures_around(future)))


def remove_shield_log(future: asyncio.Future[object]) -> None:
    """Keeps a cancelled `shield` around a future from logging the future's exception.

        await asyncio.wait_for(asyncio.shield(run.child("hotel", ...)), 2)  # times out

    Python 3.15.0 would log each suspension of the child's task as an error. 3.15.1 does not.
    Test: `test_twin_a_shield_says_that_the_child_is_meant_to_go_on`.
    """
    if _SHIELD_LOG is not None:
        future.remove_done_callback(_SHIELD_LOG)


def retrieve_error[T](task: asyncio.Future[T]) -> BaseException | None:
    """Returns the exception of a task that has ended, if any, which asyncio then does not log."""
    return None if task.cancelled() else task.exception()


def share_with_thread[T](future: asyncio.Future[T]) -> None:
    """Marks a future that a thread will resolve, so that no heap search has to find that out."""
    setattr(future, "_durable_shared", True)  # noqa: B010


def is_shared_with_thread(future: object) -> bool:
    """Returns whether `share_with_thread` has marked a future."""
    return hasattr(future, "_durable_shared")
