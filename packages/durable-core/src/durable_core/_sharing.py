"""Whether a lock, semaphore, queue or event belongs to one pass, or may be used by other workflows too. [RUN-SUSPEND-SHARED]

Nothing tells the engine who has made an object. So this does what the garbage collector does: it counts the references among the
objects that the branches can reach. An object with more references than that is also held from elsewhere, and so is all that it
leads to. Any reference that is missed makes an object count as shared, which only costs time.
"""

import asyncio
import gc
import math
import sys
import time
from collections import Counter, deque
from collections.abc import Collection, Iterator
from contextvars import Context
from types import CodeType, FrameType, FunctionType, ModuleType

from durable_core._branches import Task, context_of, running, running_in

_MOST_OBJECTS = 50_000
_COLLECT_EVERY = 10.0  # seconds; a collection stops the whole process for a moment
_NOT_FOLLOWED = (type, ModuleType, CodeType, asyncio.AbstractEventLoop)
_NEVER_HELD = (asyncio.Future, Context, FrameType)  # the event loop holds these, and lends nothing out of them

_collected = -math.inf


def shared_among(candidates: Collection[int], branches: Collection[Task]) -> set[int]:
    """Returns which of some objects, given by their ids, something outside the branches refers to."""
    roots = {id(root): root for root in _roots(branches)}
    objects, edges = _reachable(roots)
    references = Counter(target for targets in edges.values() for target in targets)
    own = 2  # the dict of objects, and the argument of `getrefcount`
    held = [one for one in objects if sys.getrefcount(objects[one]) > references[one] + own]
    shared = {one for one in held if not issubclass(type(objects[one]), _NEVER_HELD)}
    unvisited = list(shared)
    while unvisited:
        holder = unvisited.pop()
        is_timer = type(objects[holder]) is asyncio.TimerHandle  # it lends its callback, but not the context that it runs in
        for target in edges.get(holder, ()):
            if target not in shared and target not in roots and not (is_timer and type(objects[target]) is Context):
                shared.add(target)
                unvisited.append(target)
    return {one for one in candidates if one in shared or one not in objects}


def collect_garbage(since: float) -> bool:
    """Collects garbage, whose references count too, unless a pass has just done so. Returns whether one has `since` then."""
    global _collected
    if time.monotonic() - _collected >= _COLLECT_EVERY:
        gc.collect()
        _collected = time.monotonic()
    return _collected >= since


def _roots(branches: Collection[Task]) -> Iterator[object]:
    """Returns what belongs to the pass for certain. Its run is among that, because it keeps the arguments of steps."""
    for task in branches:
        yield task
        yield from running_in(task)
        reference = context_of(task).get(running)
        if (run := None if reference is None else reference()) is not None:
            yield vars(run)


def _reachable(roots: dict[int, object]) -> tuple[dict[int, object], dict[int, list[int]]]:
    """Returns the objects that the roots lead to, the nearest first, and what each of them and each root refers to."""
    objects: dict[int, object] = {}
    edges: dict[int, list[int]] = {}
    unvisited = deque(roots.values())
    while unvisited and len(objects) < _MOST_OBJECTS:
        holder = unvisited.popleft()
        targets = edges[id(holder)] = []
        for held in gc.get_referents(holder):
            if gc.is_tracked(held) and _is_followed(holder, held):
                targets.append(id(held))
                if id(held) not in objects and id(held) not in roots:
                    objects[id(held)] = held
                    unvisited.append(held)
    return objects, edges


def _is_followed(holder: object, held: object) -> bool:
    kind = type(held)  # `isinstance` would ask a proxy for its `__class__`
    if type(holder) is FunctionType and (held is holder.__globals__ or held is holder.__builtins__):
        return False
    if issubclass(kind, asyncio.Task):
        return asyncio.Task.done(held)  # type: ignore[arg-type] # pyright: ignore # a branch is a root already
    if issubclass(kind, BaseException):  # also a suspension: its traceback holds the frames of a branch that has ended
        return True
    return not issubclass(kind, _NOT_FOLLOWED) and not str(kind.__module__).startswith("durable_core.")
