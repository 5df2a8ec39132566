"""What a task waits for, and in which code. The engine uses this to decide when to suspend."""

import asyncio
import dis
import gc
import sys
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from itertools import pairwise
from types import (
    AsyncGeneratorType,
    CodeType,
    CoroutineType,
    FrameType,
    FunctionType,
    GeneratorType,
    MethodType,
)
from typing import cast
from weakref import getweakrefs, ref

from durable_flow.runtime._introspection.futures import pending_in
from durable_flow.runtime._introspection.owners import (
    Owner,
    is_of_application,
    is_of_asyncio,
    is_of_engine,
    owner_of,
)

Task = asyncio.Task[object]
type _Iterating = GeneratorType[object, object, object]
type _Running = CoroutineType[object, object, object] | AsyncGeneratorType[object, object]

# The types that wrap a coroutine or an async generator: in `async for`, in `async with`, and in a
# call such as `run.step`.
_WRAPPERS = frozenset({"async_generator_asend", "coroutine_wrapper", "Unawaited"})
# The classes of asyncio and anyio with which one task waits for another.
_PRIMITIVES = frozenset({"Queue", "Lock", "Semaphore", "Event", "Condition"})
_RESUME = dis.opmap["RESUME"]
_AFTER_AWAIT = 0b11  # the bits in the argument of `RESUME` that say that it follows an `await`


def awaited_by(task: Task) -> asyncio.Future[object] | None:
    """Returns the future that a task awaits; `None` if it is about to run, or if not visible."""
    awaited: asyncio.Future[object] | None = getattr(task, "_fut_waiter", None)
    return None if awaited is None or awaited.done() else awaited


def awaited_futures(task: Task) -> list[object]:
    """Returns what has yet to end for a task to continue.

    The function looks through `wait`, `wait_for`, `gather`, `shield` and task groups. Where that
    fails, the result is the wrapper's own future, which the engine takes for something outside the
    workflow.
    """
    awaited: list[object] = [awaited_by(task)]
    if (frame := _innermost_library_frame(task)) is not None:
        function, variables = frame.f_code.co_qualname, frame.f_locals
        if function == "_wait":
            awaited = list(variables.get("fs", awaited))
        elif function in ("wait_for", "_cancel_and_wait") and "fut" in variables:
            awaited = [variables["fut"]]
        elif function in ("TaskGroup.__aexit__", "TaskGroup._aexit"):
            awaited = list(getattr(variables.get("self"), "_tasks", awaited))
    return [leaf for future in awaited for leaf in pending_in(future)]


def tasks_awaited_by(main_task: Task | None) -> set[Task]:
    """Returns a task, and all tasks that the task waits for."""
    found: set[Task] = set()
    pending: list[object] = [main_task]
    while pending:
        task = pending.pop()
        if isinstance(task, asyncio.Task) and task not in found:
            found.add(task)  # pyright: ignore[reportUnknownArgumentType]
            pending += awaited_futures(task)  # pyright: ignore[reportUnknownArgumentType]
    return found


def is_in_wait(task: Task) -> bool:
    """Returns whether a task waits in `asyncio.wait`."""
    frame = _innermost_library_frame(task)
    return frame is not None and frame.f_code.co_qualname == "_wait"


def is_in_task_group(task: Task) -> bool:
    """Returns whether a task waits in a method of a task group, of asyncio or anyio."""
    frame = _innermost_library_frame(task)
    return frame is not None and frame.f_code.co_qualname.startswith("TaskGroup.")


def errors_in_task_groups(task: Task) -> Iterator[BaseException]:
    """Returns the errors that the task groups around a task will raise; nothing if not visible.

        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("ship", ship))  # raises once
            group.create_task(run.step("pack", pack))  # is cancelled, and takes a while to end

    The group has read the exception, so no task shows the exception as unread. A call that a branch
    outside the group makes meanwhile must not prevent the retry.
    Test: `test_a_call_beside_a_task_group_that_is_failing_does_not_prevent_the_retry`.
    """
    for group in _task_groups_of(task):
        yield from getattr(group, "_errors", None) or ()
        yield from getattr(group, "_exceptions", ())


def errors_of_group_body(task: Task, kinds: tuple[type[BaseException], ...]) -> list[BaseException]:
    """Returns the exception of these kinds, if any, with which a task is leaving a task group.

    The group may be of asyncio or anyio. Nothing is found if they rename the argument of
    `__aexit__`.
    """
    for frame in frames_of(task):
        if frame.f_code.co_qualname == "TaskGroup.__aexit__":
            error = frame.f_locals.get("exc", frame.f_locals.get("exc_val"))
            if isinstance(error, kinds):
                return [error]
    return []


def tasks_below(top: Task) -> set[Task]:
    """Returns a task, and all tasks that its cancellation reaches."""
    found: set[Task] = set()
    pending = [top]
    while pending:
        for task in tasks_awaited_by(pending.pop()) - found:
            found.add(task)
            pending += members_of_groups(task)
    return found


def members_of_groups(task: Task) -> list[Task]:
    """Returns the tasks of the task groups that a task has entered; none if not visible."""
    return [member for group in _task_groups_of(task) for member in getattr(group, "_tasks", ())]


def _task_groups_of(task: Task) -> Iterator[object]:
    groups = [manager for running in coroutines_of(task) for manager in _managers_of(running)]
    for frame in _frames_without_tools(task):
        if frame.f_code.co_qualname.startswith("TaskGroup."):  # the task is leaving this group
            groups.append(frame.f_locals.get("self"))
    for group in groups:
        if isinstance(group, AsyncExitStack):
            # The stack's managers are appended to `groups`, so this loop visits them later.
            exits = getattr(cast("object", group), "_exit_callbacks", ())
            groups.extend(getattr(function, "__self__", None) for _, function in exits)
        elif any(base.__name__ == "TaskGroup" for base in type(group).__mro__):  # asyncio or anyio
            yield group


def is_in_function(task: Task, qualified_name: str) -> bool:
    """Returns whether a task waits inside a function."""
    return any(frame.f_code.co_qualname == qualified_name for frame in _frames_without_tools(task))


@dataclass(frozen=True, slots=True)
class Primitive:
    """A lock, semaphore, queue, event or condition.

    It holds the object's id, because a reference would disturb the counting in `sharing`.
    """

    kind: str
    id: int


def blocked_at(task: Task) -> Primitive | None:
    """Returns the lock, semaphore, queue, event or condition at which a task waits, if any.

    For a class that is not recognized the result is `None`, so the pass waits for the task.
    """
    frame = _innermost_library_frame(task)
    if frame is None or awaited_by(task) is None:
        return None
    kind = frame.f_code.co_qualname.partition(".")[0]
    return Primitive(kind, id(frame.f_locals.get("self"))) if kind in _PRIMITIVES else None


def waits_for_peer(task: Task) -> bool:
    """Returns whether a task waits at a queue, an event, a condition or a future of its own.

    A lock does not count: the holder releases a lock also when raising.
    """
    if (primitive := blocked_at(task)) is not None:
        return primitive.kind not in ("Lock", "Semaphore")
    frames = list(_frames_without_tools(task))
    is_own = bool(frames) and not is_of_asyncio(frames[-1]) and not is_of_engine(frames[-1])
    return is_own and type(awaited_by(task)) is asyncio.Future


def bare_futures(task: Task) -> set[int]:
    """Returns the ids of the plain futures that a task awaits, also through `wait` or `gather`.

    The futures of `asyncio.sleep` and of a primitive do not count. Nor does a future in a weak
    container, through which others may resolve the future.
    Test: `test_a_future_that_others_resolve_is_waited_for`.
    """
    awaited = awaited_futures(task)
    is_direct = awaited_by(task) in awaited and not _is_in_wait_for(task)
    if is_direct and (blocked_at(task) or not waits_for_peer(task)):
        return set()
    plain: list[object] = [future for future in awaited if type(future) is asyncio.Future]
    return {id(future) for future in plain if not is_in_weak_container(future)}


def _is_in_wait_for(task: Task) -> bool:
    """Returns whether a task waits in `wait_for`, which awaits a future itself.

    Test: `test_a_timeout_at_an_own_future_fires_without_holding_the_worker`.
    """
    frame = _innermost_library_frame(task)
    return frame is not None and frame.f_code.co_qualname == "wait_for"


def functions_in_wait_for(task: Task) -> Iterator[str]:
    """Returns the names of the coroutines that a task runs inside `wait_for`."""
    for frame in frames_of(task):
        if frame.f_code.co_qualname == "wait_for" and is_of_asyncio(frame):
            yield getattr(frame.f_locals.get("fut"), "__name__", "")


def is_in_weak_container(value: object) -> bool:
    """Returns whether a weak container has an object, so that others may find it there."""
    references = (one for one in getweakrefs(value) if issubclass(type(one), ref))
    return any(one.__callback__ is not None for one in references)


def entered_by(task: Task) -> set[int]:
    """Returns the ids of the context managers that a task is inside, or about to enter."""
    return {id(manager) for running in coroutines_of(task) for manager in _managers_of(running)}


def line_of(task: Task) -> str:
    """Returns the line of the application's own code at which a task waits, or the task's name."""
    own = [frame for frame in _frames_without_tools(task) if not is_of_asyncio(frame)]
    if not own:
        return task.get_name()
    return format_line(own[-1].f_code, own[-1].f_lineno)


def format_line(code: CodeType, number: int) -> str:
    """Returns a line of a function as it is logged."""
    return f"{code.co_qualname} ({code.co_filename}:{number})"


def namespaces_of(task: Task) -> list[object]:
    """Returns the globals of the application's functions in a task; none if it shows no frames."""
    frames = _frames_without_tools(task)
    own = (frame for frame in frames if not is_of_asyncio(frame) and not is_of_engine(frame))
    return [frame.f_globals for frame in own]


def outermost_coroutine(task: Task) -> object:
    """Returns the coroutine that a task runs, or `None` if the task has ended."""
    return None if task.done() else task.get_coro()


def coroutines_of(task: Task) -> Iterator[_Running]:
    """Returns the coroutines and async generators that await each other, the innermost last."""
    awaited: object = outermost_coroutine(task)
    while awaited is not None:
        if type(awaited).__name__ in _WRAPPERS:
            awaited = next(filter(_is_running, gc.get_referents(awaited)), None)
        if not isinstance(awaited, (CoroutineType, AsyncGeneratorType)):
            awaited = _coroutine_behind(awaited)
            continue
        yield awaited
        awaited = _awaited_in(cast("_Running", awaited))  # the type was checked above


def frames_of(task: Task) -> Iterator[FrameType]:
    """Returns the frames of `coroutines_of`, the innermost last, whoever's code they run."""
    return filter(None, map(frame_of, coroutines_of(task)))


def frame_of(running: _Running | _Iterating) -> FrameType | None:
    """Returns the frame of a coroutine or a generator, or `None` if that has ended."""
    if isinstance(running, GeneratorType):
        return running.gi_frame
    return running.cr_frame if isinstance(running, CoroutineType) else running.ag_frame


def _awaited_in(running: _Running) -> object:
    """Returns what a coroutine or an async generator awaits, or `None` while its own code runs.

        except Cancelled:
            await run.step("refund", refund)  # the engine looks at the task that makes this call

    `cr_await` and `ag_await` are also `None` while an exception is thrown into what the coroutine
    awaits, which is then still on top of its stack. Tests: `test_after_a_throw.py`.
    """
    awaited = running.cr_await if isinstance(running, CoroutineType) else running.ag_await
    if awaited is not None or not _stands_at_await(running):
        return awaited
    referents: list[object] = gc.get_referents(running)
    return next(one for one in reversed(referents) if not isinstance(one, BaseException | None))


def _stands_at_await(running: _Running) -> bool:
    """Returns whether a coroutine is paused at an `await`.

    Unlike `cr_suspended`, this also holds while an exception is thrown into what it awaits.
    """
    if (frame := frame_of(running)) is None:
        return False
    code, offset = frame.f_code.co_code, frame.f_lasti
    return code[offset] == _RESUME and code[offset + 1] & _AFTER_AWAIT == _AFTER_AWAIT


def handled_exceptions(task: Task | None) -> list[BaseException]:
    """Returns the exceptions that the running task handles, the innermost first.

        finally:
            await release(run)  # awaits a task that it has cancelled, and then calls a step

    An exception that is thrown into a task does not resume the coroutines that await the innermost
    one. So `sys.exception` lacks what those handle, and so does the `__context__` of a new
    exception. But the exception that a coroutine handles is the last of its `gc.get_referents`.
    Tests: `test_after_a_throw.py`.
    """
    in_coroutines = [] if task is None else exceptions_handled_by(task)
    return in_coroutines if (running := sys.exception()) is None else [running, *in_coroutines]


def exceptions_handled_by(task: Task) -> list[BaseException]:
    """Returns the exceptions that the waiting coroutines of a task handle, the innermost first."""
    awaiting = filter(_stands_at_await, reversed(list(coroutines_of(task))))
    lasts: list[object] = [gc.get_referents(running)[-1] for running in awaiting]
    return [one for one in lasts if isinstance(one, BaseException)]


def _coroutine_behind(proxy: object) -> object:
    """Returns the coroutine that a tool's object with `send` and `throw` stands for, if any.

        loop.set_task_factory(lambda loop, coroutine: asyncio.Task(Proxy(coroutine), loop=loop))

    The proxy hides the workflow's frames, and the cache keeps no workflow with hidden frames.
    Test: `test_a_waiting_workflow_is_cached`.
    """
    if not issubclass(type(proxy), Coroutine):
        return None
    attributes: dict[str, object] = getattr(proxy, "__dict__", {})
    referents = [*gc.get_referents(proxy), *attributes.values()]
    inner = (one for one in referents if _is_running(one) or type(one).__name__ in _WRAPPERS)
    return next(inner, None)


def suspended_frames(
    task: Task, is_passive: Callable[[object], bool]
) -> list[tuple[FrameType, int]] | None:
    """Returns the application's frames in a task, each with the number of its harmless blocks.

    Those are its open task groups, and each `async with` of a manager for which `is_passive` is
    true. The frames include the generators that the task iterates over, and each
    `asynccontextmanager` around a group. The result is `None` if some frames are hidden.
    """
    stack = list(coroutines_of(task))
    innermost = stack[-1] if stack else None
    awaited = _awaited_in(innermost) if isinstance(innermost, CoroutineType) else None
    if type(awaited).__name__ != "FutureIter":
        return None
    frames: list[tuple[FrameType, int]] = []
    unvisited: list[_Running | _Iterating] = list(stack)
    seen = set(map(id, stack))
    while unvisited:
        running = unvisited.pop()
        frame = frame_of(running)
        if frame is None or not is_of_application(frame):
            continue
        entered = _entered_managers_of(running)
        groups = list(filter(_is_or_wraps_group, entered))
        frames.append((frame, len(groups) + sum(map(is_passive, entered))))
        referents = gc.get_referents(running)
        # The generator of an `asynccontextmanager` around a task group may also hold a lock.
        referents.extend(getattr(group, "gen", None) for group in groups)
        for referent in referents:
            if type(referent) in (GeneratorType, AsyncGeneratorType) and id(referent) not in seen:
                seen.add(id(referent))
                unvisited.append(referent)
    return frames


def _is_or_wraps_group(manager: object) -> bool:
    return any(type(one) is asyncio.TaskGroup for one in _with_inner([manager]))


def shielded_scopes(task: Task) -> Iterator[tuple[object, Task]]:
    """Returns each `CancelScope(shield=True)` of anyio that a task is in, and who has entered it.

        with anyio.CancelScope(shield=True):
            await run.step("commit", commit)  # runs although the workflow is cancelled

    Test: `test_what_is_shielded_or_unwinding_runs_to_its_end`.
    """
    states = getattr(sys.modules.get("anyio._backends._asyncio"), "_task_states", None)
    scope = None if states is None else getattr(states.get(task), "cancel_scope", None)
    while scope is not None:
        if getattr(scope, "shield", False):
            yield scope, getattr(scope, "_host_task", None) or task
        scope = getattr(scope, "_parent_scope", None)


def _is_running(one: object) -> bool:
    return type(one) in (CoroutineType, AsyncGeneratorType)


def _managers_of(running: _Running | _Iterating) -> Iterator[object]:
    """Returns the context managers that a coroutine is in, also inside an `asynccontextmanager`."""
    return _with_inner(_own_managers_of(running))


def _with_inner(managers: Iterable[object]) -> Iterator[object]:
    """Yields each manager, and after an `asynccontextmanager` those open in its generator."""
    for manager in managers:
        yield manager
        if isinstance(generator := getattr(manager, "gen", None), AsyncGeneratorType):
            yield from _managers_of(cast("_Running", generator))


def _entered_managers_of(running: _Running | _Iterating) -> list[object]:
    """Returns a coroutine's `async with` managers, except one that it is entering or leaving.

        with connection:
            async with slots:  # waits for a slot

    If the semaphore counted, it would be mistaken for the only open block, which is the
    connection's.
    Test: `test_a_body_whose_code_a_suspension_would_run_is_replayed`.

    A coroutine also refers to a manager that it is leaving, but only with an exception.
    Test: `test_a_group_that_is_ending_does_not_stand_in_for_the_block_around_it`.
    """
    managers = list(_own_managers_of(running))
    awaited = None if isinstance(running, GeneratorType) else _awaited_in(running)
    method = getattr(awaited, "__name__", "")
    is_leaving = method == "__aexit__" and _is_given_exception(awaited)
    return managers[:-1] if method == "__aenter__" or is_leaving else managers


def _is_given_exception(leaving: object) -> bool:
    """Returns whether the coroutine of an `__aexit__` has got the class of an exception."""
    frame: FrameType | None = getattr(leaving, "cr_frame", None)
    values: Iterable[object] = () if frame is None else frame.f_locals.values()
    return any(isinstance(one, type) and issubclass(one, BaseException) for one in values)


def _own_managers_of(running: _Running | _Iterating) -> Iterator[object]:
    """Returns the managers of the `async with` statements in a coroutine, the innermost last."""
    # A coroutine refers to the `__aexit__` of each open `async with`: either to the function and
    # then to its object, or to a bound method that a descriptor has returned.
    referents: list[object] = [*gc.get_referents(running), None]
    for referent, following in pairwise(referents):
        is_function = type(referent) in (MethodType, FunctionType)
        if not is_function or getattr(referent, "__name__", "") != "__aexit__":
            continue
        if (
            isinstance(referent, MethodType)
            or getattr(type(following), "__aexit__", None) is referent
        ):
            yield referent.__self__ if isinstance(referent, MethodType) else following


def _innermost_library_frame(task: Task) -> FrameType | None:
    frames = list(_frames_without_tools(task))
    return frames[-1] if frames and is_of_asyncio(frames[-1]) else None


def _frames_without_tools(task: Task) -> Iterator[FrameType]:
    return (frame for frame in frames_of(task) if owner_of(frame) is not Owner.TOOL)
