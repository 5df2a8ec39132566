"""The branches of a body: the tasks that were made in it, and whether something outside the body
can still wake them.
"""

import asyncio
import gc
import sys
from collections.abc import Collection, Iterator
from contextvars import Context, ContextVar
from dataclasses import dataclass
from types import AsyncGeneratorType, CoroutineType, FrameType, MethodType
from typing import TypeAlias
from weakref import ref

Task: TypeAlias = "asyncio.Task[object]"
_Running: TypeAlias = "CoroutineType[object, object, object] | AsyncGeneratorType[object, object]"

scope: ContextVar[object] = ContextVar("durable_scope", default=None)
"""Where code runs: the mark of a pass in its body and in every task that was made there; something
else inside a call.
"""

running: ContextVar[ref[object] | None] = ContextVar("durable_run", default=None)
"""The run of the body.

A weak reference: a task that an effect leaves behind, as a connection pool does, keeps this for
ever.
"""

_RUNNING = frozenset({"async_generator", "coroutine"})
# Objects that wrap a coroutine or an async generator: in `async for` and `async with`, and for a
# call of the run.
_WRAPPERS = frozenset({"async_generator_asend", "coroutine_wrapper", "Unawaited"})

# The classes of asyncio and anyio with which one task waits for another.
_PRIMITIVES = frozenset({"Queue", "Lock", "Semaphore", "Event", "Condition"})


def branches_of(mark: object) -> list[Task]:
    """Returns the tasks of a body that have not ended."""
    return [task for task in asyncio.all_tasks() if context_of(task).get(scope) is mark]


if sys.version_info >= (3, 12):

    def context_of(task: Task) -> Context:
        """Returns the context in which a task runs."""
        return task.get_context()

else:

    def context_of(task: Task) -> Context:
        """Returns the context in which a task runs. Python 3.11 has no `get_context`."""
        return next(held for held in gc.get_referents(task) if type(held) is Context)


def awaited_by(task: Task) -> asyncio.Future[object] | None:
    """Returns what a task awaits; `None` when it goes on in the next turn of the event loop."""
    awaited: asyncio.Future[object] | None = getattr(task, "_fut_waiter", None)
    return None if awaited is None or awaited.done() else awaited


@dataclass(frozen=True, slots=True)
class Primitive:
    """A lock, semaphore, queue, event or condition.

    It is named by its id, because `_sharing` counts the references to it.
    """

    kind: str
    id: int


def blocked_at(task: Task) -> Primitive | None:
    """Returns the primitive at which a task waits, if it does."""
    frames = list(_frames(task))
    if awaited_by(task) is None or not frames or not is_library(frames[-1]):
        return None
    kind = frames[-1].f_code.co_qualname.partition(".")[0]
    return Primitive(kind, id(frames[-1].f_locals.get("self"))) if kind in _PRIMITIVES else None


def entered_by(task: Task) -> set[int]:
    """Returns the ids of the context managers that a task is inside, or about to enter."""
    return {id(manager) for coroutine in running_in(task) for manager in managers_of(coroutine)}


def managers_of(coroutine: _Running) -> Iterator[object]:
    """Returns the context managers that a coroutine is inside, also through an
    `asynccontextmanager`.
    """
    for held in gc.get_referents(coroutine):  # it refers to the `__aexit__` of each
        if isinstance(held, MethodType) and getattr(held, "__name__", "") == "__aexit__":
            yield held.__self__
            if isinstance(generator := getattr(held.__self__, "gen", None), AsyncGeneratorType):
                yield from managers_of(generator)


def waits_outside(task: Task, branches: Collection[Task]) -> bool:
    """Says whether a task waits for something outside the body: not for a branch, nor at a
    primitive.

    In general we cannot know what will wake a task. So this recognises the usual ways to wait for a
    branch, and treats all others as outside. If that is wrong, the pass only waits longer
    than needed: no branch is stopped too early.
    """
    frames = list(_frames(task))
    if awaited_by(task) is None or not frames:
        return True
    if blocked_at(task) is not None or (
        frames[-1].f_code.co_qualname.startswith("TaskGroup.") and is_library(frames[-1])
    ):
        return False
    return not all(future in branches for future in awaited_futures(task))


def is_in_wait(task: Task) -> bool:
    """Says whether a task waits in `asyncio.wait`."""
    return any(frame.f_code.co_qualname == "_wait" and is_library(frame) for frame in _frames(task))


def is_parked(task: Task) -> bool:
    """Says whether a task waits for its turn in the order of its pass."""
    return any(frame.f_code.co_qualname == "Calls.park" for frame in _frames(task))


def awaited_futures(task: Task) -> list[object]:
    """Returns what has yet to end for a task to go on: it looks through `wait`, `gather`, `shield`
    and task groups.
    """
    frames = list(_frames(task))
    awaited: list[object] = [awaited_by(task)]
    match frames[-1].f_code.co_qualname if frames else "":
        case "_wait":  # asyncio.wait
            awaited = list(frames[-1].f_locals["fs"])
        case "wait_for" | "_cancel_and_wait" if "fut" in frames[-1].f_locals:
            awaited = [frames[-1].f_locals["fut"]]
        case "TaskGroup.__aexit__" | "TaskGroup._aexit":
            awaited = list(getattr(frames[-1].f_locals["self"], "_tasks", ()))
        case _:
            pass
    return [leaf for future in awaited for leaf in _unwrapped(future)]


def _unwrapped(future: object) -> list[object]:
    """Returns the futures that a `gather` or `shield` stands for, or the future itself.

    None of them is done.
    """
    if not asyncio.isfuture(future):
        return [future]
    if future.done():
        return []
    if (gathered := getattr(future, "_children", None)) is not None:
        return [leaf for child in gathered for leaf in _unwrapped(child)]
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__qualname__", "") == "shield.<locals>._outer_done_callback":
            shielded = dict(zip(callback.__code__.co_freevars, callback.__closure__, strict=True))[
                "inner"
            ]
            return _unwrapped(shielded.cell_contents)
    return [future]


def line_of(task: Task) -> str:
    """Returns the line of the application's own code at which a task waits."""
    own = [frame for frame in _frames(task) if not is_library(frame)]
    return (
        f"{own[-1].f_code.co_qualname} ({own[-1].f_code.co_filename}:{own[-1].f_lineno})"
        if own
        else task.get_name()
    )


def _frames(task: Task) -> Iterator[FrameType]:
    return filter(None, map(frame_of, running_in(task)))


def frame_of(coroutine: _Running) -> FrameType | None:
    """Returns the frame of a coroutine or an async generator that has not ended."""
    return coroutine.cr_frame if isinstance(coroutine, CoroutineType) else coroutine.ag_frame


def running_in(task: Task) -> Iterator[_Running]:
    """Returns the coroutines and async generators that await each other, the innermost last."""
    awaited: object = task.get_coro()
    while awaited is not None:
        if type(awaited).__name__ in _WRAPPERS:
            awaited = next(
                (held for held in gc.get_referents(awaited) if type(held).__name__ in _RUNNING),
                None,
            )
        if not isinstance(awaited, (CoroutineType, AsyncGeneratorType)):
            return
        yield awaited
        awaited = awaited.cr_await if isinstance(awaited, CoroutineType) else awaited.ag_await


def is_library(frame: FrameType) -> bool:
    """Says whether a frame is one of asyncio's or anyio's."""
    return str(frame.f_globals.get("__name__")).partition(".")[0] in ("asyncio", "anyio")
