"""Keeps the walks rare that go through the whole heap, or through all tasks of the process.

    READY = asyncio.Event()  # of the module

    async def order(run):  # a thousand of these wait at a time
        await asyncio.gather(run.awaiting("approved", bool), READY.wait())

Each pass would search the heap to learn again that `READY` is shared. Tests:
`test_an_event_of_a_module_needs_no_walk_of_the_heap`, `test_an_expensive_walk_delays_the_next`.

[RUN-SUSPEND-HEAP] A search of the heap or a garbage collection stops the whole process, and can
    only show a seemingly shared object to be unshared. So a pass runs neither for an object that a
    module refers to, or that one collection has left shared. After a search or collection has
    changed no verdict, a pass waits longer before asking for the next, but never more than half a
    lease duration.
[RUN-SUSPEND-WALK] A replay that needs a slot of a shared lock or semaphore first waits for the
    slot. Only then does the replay search the tasks of the process for the holder. The longer a
    search takes, the later any pass makes the next, but each pass gets a search after half a lease
    duration.
[RUN-SUSPEND-REPORTS] The exception of a step, which the worker or the engine keeps with its frames,
    makes no object of the workflow seem shared.
"""

import asyncio
import gc
import math
import time
from collections import deque
from collections.abc import Collection, Generator, Sized
from contextlib import contextmanager, suppress
from itertools import islice
from types import CodeType, FrameType, FunctionType
from typing import cast
from weakref import WeakValueDictionary

from durable_flow.runtime._introspection.owners import RUNTIME
from durable_flow.runtime._introspection.references import containers_in, is_part_of_context
from durable_flow.runtime._introspection.tasks import Task, namespaces_of

# The minimum seconds that a pass waits before a heap search, and before a garbage collection.
_SEARCH = 0.02
_COLLECT = 0.5
_COLLECT_EVERY = 3.0  # the minimum seconds between two garbage collections
_WALK = 0.25  # the minimum seconds that a pass waits before it scans all tasks
# The next search, collection or scan waits this many times as long as the last useless one took.
_WAIT_FACTOR = 50
# Limits for following references from a module. Missing an object only costs a heap search.
_MOST_OBJECTS = 5_000
_MOST_ITEMS = 1_000
_CONTAINERS = (dict, list, tuple, set, frozenset, deque)
# Not followed from a module, since they may lead to objects that only one branch uses.
_NOT_FOLLOWED = (asyncio.Future, asyncio.AbstractEventLoop, FrameType, CodeType, BaseException)


class Heap:
    """Which objects this process's heap searches have found to be shared, and their cost."""

    def __init__(self) -> None:
        # Objects that a search has found to be shared, though perhaps only with uncollected
        # garbage.
        self._confirmed: WeakValueDictionary[int, object] = WeakValueDictionary()
        self._settled: WeakValueDictionary[int, object] = WeakValueDictionary()
        self._collected_at = -math.inf
        # The seconds that the last search or collection took, or zero if it showed an object as
        # unshared.
        self._search_cost = 0.0
        self._collection_cost = 0.0

    @property
    def search_after(self) -> float:
        """The seconds that a pass waits at a lock or queue before a heap search is worthwhile."""
        return max(_SEARCH, _WAIT_FACTOR * self._search_cost)

    @property
    def collect_after(self) -> float:
        """The seconds that a pass waits at a lock or queue before a collection is worthwhile."""
        return max(_COLLECT, _WAIT_FACTOR * self._collection_cost)

    def has_confirmed(self, one: int) -> bool:
        """Returns whether a search since the last collection has found an object to be shared."""
        return one in self._confirmed

    def is_settled(self, one: int) -> bool:
        """Returns whether the object with this id is certainly shared, and needs no search."""
        return one in self._settled

    def settle(self, shared: object) -> None:
        """Marks an object as certainly shared: more than garbage or a `Context` refers to it."""
        with suppress(TypeError):  # some classes allow no weak references
            self._settled[id(shared)] = shared

    def search(self, targets: list[object]) -> list[object]:
        """Returns the objects that refer to any of `targets`, by searching the whole heap."""
        began = time.thread_time()
        holders = gc.get_referrers(*targets)
        self._search_cost = time.thread_time() - began
        return holders

    def add_verdict(self, one: object, *, is_shared: bool) -> None:
        """Remembers whether a heap search has found an object to be shared."""
        if not is_shared:
            self._search_cost = 0
            return
        with suppress(TypeError):  # some classes allow no weak references
            self._confirmed[id(one)] = one

    def collect(self, since: float) -> bool:
        """Collects garbage unless that was done recently. Returns whether it ran after `since`."""
        if self._collected_at < since and time.monotonic() - self._collected_at >= _COLLECT_EVERY:
            began = time.thread_time()
            gc.collect()  # references from garbage would make an object seem shared
            self._collection_cost = time.thread_time() - began
            self._collected_at = time.monotonic()
            self._confirmed.clear()
        return self._collected_at >= since

    def confirm_after_collection(self, doubted: set[int], shared: set[int]) -> None:
        """Confirms the objects that seemed shared before a collection, and still do."""
        for one in doubted & shared:
            if (confirmed := self._confirmed.pop(one, None)) is not None:
                self.settle(confirmed)
        if not doubted <= shared:
            self._collection_cost = 0


HEAP = Heap()


class TaskWalks:
    """When this process last scanned all of its tasks, and the pause before the next scan."""

    def __init__(self) -> None:
        self._walked_at = -math.inf
        self._pause = 0.0

    def is_due(self, waited: float) -> bool:
        """Returns whether a pass that has waited for `waited` seconds may scan all tasks."""
        is_worthwhile = waited >= max(_WALK, self._pause)
        return is_worthwhile and time.monotonic() - self._walked_at >= self._pause

    @contextmanager
    def walking(self) -> Generator[None]:
        """Times a scan of all tasks, to set the pause before the next one."""
        began = time.thread_time()
        yield
        self._pause = _WAIT_FACTOR * (time.thread_time() - began)
        self._walked_at = time.monotonic()


TASK_WALKS = TaskWalks()


def is_global(target: int, branches: Collection[Task]) -> bool:
    """Returns whether an object is reachable from the globals of a module that the branches run.

    It follows only a limited number of references.
    """
    namespaces = {id(one): one for task in branches for one in namespaces_of(task)}
    seen = set(namespaces)
    unvisited: deque[object] = deque(namespaces.values())
    while unvisited and len(seen) < _MOST_OBJECTS:
        for referent in islice(containers_in(unvisited.popleft()), _MOST_ITEMS):
            if id(referent) == target:
                return True
            if id(referent) not in seen and _is_followed(referent):
                seen.add(id(referent))
                unvisited.append(referent)
    return False


def _is_followed(referent: object) -> bool:
    kind = type(referent)  # `isinstance` would ask a proxy for its `__class__`
    if kind in _CONTAINERS:
        return len(cast("Sized", referent)) <= _MOST_ITEMS  # all `_CONTAINERS` have a length
    may_lead_to_branch = kind is FunctionType or issubclass(kind, _NOT_FOLLOWED)
    if may_lead_to_branch or is_part_of_context(referent):
        return False
    is_running = kind.__name__ in ("coroutine", "generator", "async_generator")
    return not is_running and not str(kind.__module__).startswith(RUNTIME)
