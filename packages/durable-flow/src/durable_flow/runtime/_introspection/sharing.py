"""Whether other workflows may use a lock, semaphore, queue or event too. [RUN-SUSPEND-SHARED]

    await asyncio.gather(
        run.awaiting("approved", bool),
        mail_after(event),  # begins with `await event.wait()`
    )

If only this workflow can set the event, the pass is idle and may suspend. If another task can, the
pass has to wait for the branch. Tests: `test_shared_primitives.py`.

Nothing tells the engine who has made an object. So, like the garbage collector, this module counts
the references among the objects that the branches can reach. An object with more references than
counted is also referred to from elsewhere, and so is everything reachable from the object. Any
reference that is missed makes an object count as shared, which only costs time.

Contexts are the exception. Every task, timer and thread that a workflow starts has a copy of the
workflow's context, so a reference from a context says nothing. Only the objects in the pass's
context at the start are shared for that reason.
Test: `test_an_event_in_the_workers_context_is_shared`.

Nor does a reference from an exception or its frames say anything. [RUN-SUSPEND-REPORTS]
"""

import asyncio
import builtins
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Container, Iterable, Mapping
from contextvars import Context
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import cast

from durable_flow.runtime._introspection.heap import HEAP, is_global
from durable_flow.runtime._introspection.owners import RUNTIME
from durable_flow.runtime._introspection.references import (
    containers_in,
    is_part_of_context,
    reference_count,
)
from durable_flow.runtime._introspection.tasks import Task

_MOST_OBJECTS = 50_000
# Added to `_MOST_OBJECTS` for each branch. Otherwise every lock or queue of a workflow with many
# branches would count as shared.
_PER_BRANCH = 50
_NOT_FOLLOWED = (type, ModuleType, CodeType, asyncio.AbstractEventLoop)
# An outside reference to one of these is the event loop's, which does not use what is inside.
_NEVER_SHARED = (asyncio.Future, FrameType)
_HELD_BY_LOOP = (asyncio.Task, FrameType)
# Whoever keeps an exception or a frame does so to report it, and does not use what it refers to.
_ONLY_REPORTED = (BaseException, FrameType)
# The engine's modules whose objects are followed too. They keep exceptions, or share an exception's
# frames with a step's function and arguments.
# Test: `test_a_failed_step_does_not_make_a_queue_look_shared`.
_BEHIND_FAILURES = (
    "durable_flow.runtime.worker._failures.failure_log",
    "durable_flow.runtime._engine.steps.attempt",
)


def shared_among(
    candidates: Collection[int],
    branches: Collection[Task],
    own: Iterable[object],
    inherited: Context,
    *,
    thorough: bool,
) -> set[int]:
    """Returns those ids in `candidates` whose objects something outside the branches refers to.

    `own` has the objects that belong to the pass for certain, and `inherited` is the context in
    which the pass began. With `thorough` the function searches the whole heap for other contexts,
    unless a search cannot change the result.
    """
    roots = {id(root): root for root in own}
    objects, edges = _reachable(roots, _MOST_OBJECTS + _PER_BRANCH * len(branches))
    references = Counter(target for targets in edges.values() for target in targets)
    holders: defaultdict[int, list[int]] = defaultdict(list)
    for holder, targets in edges.items():
        if holder in objects and _may_lend(objects[holder]):
            for target in targets:
                holders[target].append(holder)
    shared: set[int] = set()
    for candidate in candidates:
        if candidate not in objects or HEAP.has_confirmed(candidate):
            shared.add(candidate)
            continue
        leading = _leading_to(candidate, holders)
        # For a plain future, references to other futures do count, since their callbacks may
        # resolve it.
        exempt = _HELD_BY_LOOP if type(objects[candidate]) is asyncio.Future else _NEVER_SHARED
        extras = {
            one: _extra_references(objects, one, references[one])
            for one in leading
            if not issubclass(type(objects[one]), exempt)
        }
        surplus = {one: extra for one, extra in extras.items() if extra > 0}
        is_inherited = not leading.isdisjoint(map(id, inherited.values()))
        may_search = thorough and bool(surplus)
        is_certain = is_inherited or (may_search and is_global(candidate, branches))
        if is_certain:
            HEAP.settle(objects[candidate])
        elif may_search and not HEAP.is_settled(candidate):
            in_contexts = _references_from_contexts([objects[one] for one in surplus], edges)
            surplus = {one: extra for one, extra in surplus.items() if extra > in_contexts[one]}
            HEAP.add_verdict(objects[candidate], is_shared=bool(surplus))
        if surplus or is_inherited:
            shared.add(candidate)
    return shared


def _may_lend(holder: object) -> bool:
    """Returns whether whoever refers to an object may use what the object refers to."""
    return not (is_part_of_context(holder) or issubclass(type(holder), _ONLY_REPORTED))


def _leading_to(target: int, holders: Mapping[int, list[int]]) -> set[int]:
    """Returns an object, and all from which references lead to it."""
    found, unvisited = {target}, [target]
    while unvisited:
        new = set(holders.get(unvisited.pop(), ())) - found
        found |= new
        unvisited += new
    return found


def _extra_references(objects: Mapping[int, object], one: int, counted: int) -> int:
    """Returns how many references to an object are not among those that were counted."""
    # Two references come from this check itself: the dict `objects`, and the argument of the call.
    return reference_count(objects[one]) - counted - 2


def _references_from_contexts(targets: list[object], counted: Container[int]) -> Counter[int]:
    """Returns how often each of some objects is in a context that was not counted yet."""
    contexts = filter(is_part_of_context, HEAP.search(targets))
    uncounted = [part for part in contexts if id(part) not in counted]
    return Counter(id(referent) for part in uncounted for referent in containers_in(part))


def _reachable(
    roots: dict[int, object], most: int
) -> tuple[dict[int, object], dict[int, list[int]]]:
    """Returns the objects that the roots lead to, and what each object or root refers to."""
    objects: dict[int, object] = {}
    edges: dict[int, list[int]] = {}
    unvisited = deque(roots.values())
    while unvisited and len(objects) < most:
        holder = unvisited.popleft()
        targets = edges[id(holder)] = []
        for referent in containers_in(holder):
            if _is_followed(holder, referent):
                targets.append(id(referent))
                if id(referent) not in objects and id(referent) not in roots:
                    objects[id(referent)] = referent
                    unvisited.append(referent)
    return objects, edges


def _is_followed(holder: object, referent: object) -> bool:
    kind = type(referent)  # `isinstance` would ask a proxy for its `__class__`
    if type(holder) is FunctionType:
        is_namespace = referent is holder.__globals__ or referent is vars(builtins)
        if is_namespace:
            return False
    if issubclass(kind, asyncio.Task):
        return cast("Task", referent).done()  # a running branch is among the roots already
    if issubclass(kind, BaseException):
        # Follow even the engine's own `Suspended`: its traceback holds the frames of an ended
        # branch.
        return True
    module = str(kind.__module__)
    is_engine = module.startswith(RUNTIME) and not module.startswith(_BEHIND_FAILURES)
    return not is_engine and not issubclass(kind, _NOT_FOLLOWED)
