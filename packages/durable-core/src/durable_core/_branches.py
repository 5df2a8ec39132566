"""The branches of a body: the tasks that were made in it, and whether something outside the body can still wake them."""

import asyncio
import gc
import sys
from collections.abc import Collection, Iterator
from contextvars import Context, ContextVar
from types import AsyncGeneratorType, CoroutineType, FrameType, MethodType
from typing import TypeAlias

Task: TypeAlias = "asyncio.Task[object]"
_Running: TypeAlias = "CoroutineType[object, object, object] | AsyncGeneratorType[object, object]"

scope: ContextVar[object] = ContextVar("durable_scope", default=None)
"""Where code runs: the mark of a pass in its body and in every task that was made there; something else inside a call."""

_RUNNING = frozenset({"async_generator", "coroutine"})
# Objects that wrap a coroutine or an async generator: in `async for` and `async with`, and for a call of the run.
_WRAPPERS = frozenset({"async_generator_asend", "coroutine_wrapper", "Unawaited"})

# The classes of asyncio and anyio with which one branch waits for another.
_BETWEEN_BRANCHES = frozenset({"TaskGroup", "Queue", "Lock", "Semaphore", "Event", "Condition"})


def branches_of(mark: object) -> list[Task]:
    """Returns the tasks of a body that have not ended."""
    return [task for task in asyncio.all_tasks() if _context(task).get(scope) is mark]


if sys.version_info >= (3, 12):

    def _context(task: Task) -> Context:
        return task.get_context()

else:

    def _context(task: Task) -> Context:  # Python 3.11 has no `get_context`
        return next(held for held in gc.get_referents(task) if type(held) is Context)


def awaited_by(task: Task) -> asyncio.Future[object] | None:
    """Returns what a task awaits; `None` when it goes on in the next turn of the event loop."""
    awaited: asyncio.Future[object] | None = getattr(task, "_fut_waiter", None)
    return None if awaited is None or awaited.done() else awaited


def waits_outside(task: Task, branches: Collection[Task]) -> bool:
    """Says whether a task waits for something outside the body: not for a branch, nor for a lock or queue between branches.

    In general we cannot know what will wake a task. So this recognises the usual ways to wait for a branch, and treats all others
    as outside. If that is wrong, the pass only waits longer than needed: no branch is stopped too early.
    """
    awaits, frames = awaited_by(task), list(_frames(task))
    if awaits is None or not frames:
        return True
    inner = frames[-1]
    match inner.f_code.co_qualname:
        case "_wait":  # asyncio.wait
            awaited = list(inner.f_locals["fs"])
        case "wait_for" if "fut" in inner.f_locals:
            awaited = [inner.f_locals["fut"]]
        case name if name.partition(".")[0] in _BETWEEN_BRANCHES and is_library(inner):
            return _is_global(frames)
        case _:
            awaited = [awaits]
    return not all(_is_branch(future, branches) for future in awaited)


def _is_branch(future: object, branches: Collection[Task]) -> bool:
    """Says whether a future is a branch, or a `gather` or `shield` of branches."""
    if not asyncio.isfuture(future) or future.done() or future in branches:
        return asyncio.isfuture(future)
    if (gathered := getattr(future, "_children", None)) is not None:
        return all(_is_branch(child, branches) for child in gathered)
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__qualname__", "") == "shield.<locals>._outer_done_callback":
            shielded = dict(zip(callback.__code__.co_freevars, callback.__closure__, strict=True))["inner"]
            return _is_branch(shielded.cell_contents, branches)
    return False


def _is_global(frames: list[FrameType]) -> bool:
    """Says whether a lock or queue is a global of the module that uses it: then other workflows may hold it or fill it."""
    used = [frame.f_locals["self"] for frame in frames if "self" in frame.f_locals and is_library(frame)]
    return any(value is one for frame in frames for value in frame.f_globals.values() for one in used)


def line_of(task: Task) -> str:
    """Returns the line of the application's own code at which a task waits."""
    own = [frame for frame in _frames(task) if not is_library(frame)]
    return f"{own[-1].f_code.co_qualname} ({own[-1].f_code.co_filename}:{own[-1].f_lineno})" if own else task.get_name()


def in_timeout(waiting: Collection[Task], branches: Collection[Task]) -> Collection[Task]:
    """Returns which waiting tasks are inside a timeout: all of them, when it is around another branch that awaits them."""
    if inside := [task for task in waiting if _is_timed(task)]:
        return inside
    found, others = set(waiting), set(branches) - set(waiting)
    while found:  # who awaits these, then who awaits those, and so on outwards
        found = {task for task in others if waits_outside(task, others) or not found.isdisjoint(_group_of(task))}
        others -= found
        if any(map(_is_timed, found)):
            return waiting
    return ()


def _is_timed(task: Task) -> bool:
    """Says whether a task waits inside an `asyncio.timeout` or `wait_for`."""
    for running in _running(task):
        for held in gc.get_referents(running):  # a coroutine refers to the `async with` that it is in
            timeout = held.__self__ if isinstance(held, MethodType) else held
            if isinstance(timeout, asyncio.Timeout) and timeout.when() is not None and "[active]" in repr(timeout):
                return True  # a variable may still hold a timeout that has ended; only the repr shows its state
    # Before Python 3.12 `wait_for` has a timer of its own.
    return any(frame.f_code.co_qualname == "wait_for" and "timeout_handle" in frame.f_locals for frame in _frames(task))


def _group_of(task: Task) -> Collection[Task]:
    """Returns the tasks of the `TaskGroup` whose end a task waits for."""
    groups = (frame.f_locals["self"] for frame in _frames(task) if frame.f_code.co_qualname == "TaskGroup.__aexit__")
    return set(getattr(next(groups, None), "_tasks", ()))


def _frames(task: Task) -> Iterator[FrameType]:
    return filter(None, (one.cr_frame if isinstance(one, CoroutineType) else one.ag_frame for one in _running(task)))


def _running(task: Task) -> Iterator[_Running]:
    """Returns the coroutines and async generators that await each other, the innermost last."""
    awaited: object = task.get_coro()
    while awaited is not None:
        if type(awaited).__name__ in _WRAPPERS:
            awaited = next((held for held in gc.get_referents(awaited) if type(held).__name__ in _RUNNING), None)
        if not isinstance(awaited, (CoroutineType, AsyncGeneratorType)):
            return
        yield awaited
        awaited = awaited.cr_await if isinstance(awaited, CoroutineType) else awaited.ag_await


def is_library(frame: FrameType) -> bool:
    """Says whether a frame is one of asyncio's or anyio's."""
    return str(frame.f_globals.get("__name__")).partition(".")[0] in ("asyncio", "anyio")
