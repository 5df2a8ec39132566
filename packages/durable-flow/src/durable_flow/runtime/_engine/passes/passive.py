"""Recognizes the `with` and `finally` blocks that do not keep a workflow out of the cache.

These are the blocks in which a suspension would have no visible effect.

    slots = asyncio.Semaphore(20)

    async def book(name):
        async with slots:
            await run.child(name, ...)

    try:
        async with Saga(run):
            await asyncio.gather(*map(book, names))  # thousands
    finally:
        await run.step("release", release)

The saga passes a suspension on, nobody else can take a slot, and the step raises the suspension
again. If any of them kept the workflow out of the cache, the end of each child would replay all.
Test: `test_a_wakeup_costs_the_same_among_more_calls`.

Clauses: [RUN-CACHE-SAME]
"""

import asyncio
from collections.abc import Collection
from functools import partial
from weakref import ref

from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._functions.scope import running
from durable_flow.runtime._introspection.tasks import Task, is_in_weak_container
from durable_flow.runtime._introspection.unwinding import obstacle_in

_LOCKS = (asyncio.Lock, asyncio.Semaphore, asyncio.BoundedSemaphore)


class Passive:
    """Finds what keeps a pass out of the cache, and remembers which locks only the pass uses."""

    def __init__(self, calls: Calls, idle: IdleCheck) -> None:
        self._calls = calls
        self._idle = idle
        # Locks that are known, or presumed, to be used only by this pass, by their ids. The
        # references are weak, because a strong one would make a lock look shared.
        self._own: dict[int, ref[object]] = {}
        self._presumed: dict[int, ref[object]] = {}

    def obstacle_among(self, tasks: Collection[Task]) -> str | None:
        """Returns a line at which a suspension would run code that matters, if any."""
        # Finding out who shares a lock is expensive. So first presume that nobody does, and check
        # only if nothing else prevents caching.
        line = self._first_obstacle(tasks, presumes_own=True)
        presumed, self._presumed = self._presumed, {}
        if line is not None or not presumed:
            return line
        shared = self._idle.shared_among(presumed.keys())
        self._own |= {key: lock for key, lock in presumed.items() if key not in shared}
        return self._first_obstacle(tasks, presumes_own=False) if shared else None

    def _first_obstacle(self, tasks: Collection[Task], *, presumes_own: bool) -> str | None:
        for task in tasks:
            is_passive = partial(self._is_passive, task, presumes_own=presumes_own)
            if (line := obstacle_in(task, is_passive=is_passive)) is not None:
                return line
        return None

    def _is_passive(self, task: Task, value: object, *, presumes_own: bool) -> bool:
        """Returns whether `value` is the run, a saga, or a lock that only this pass uses.

        It is the manager of an `async with`, or the object on which a `finally` calls `step`.
        """
        if type(value) in _LOCKS:
            return self._is_own(value, presumes_own=presumes_own)
        run = task.get_context().get(running)
        sagas = self._calls.sagas
        return (run is not None and value is run()) or (sagas is not None and sagas.is_saga(value))

    def _is_own(self, lock: object, *, presumes_own: bool) -> bool:
        """Returns whether no other workflow can use a lock.

            async with locks.setdefault(account, asyncio.Lock()):  # a `WeakValueDictionary`

        Only this pass refers to that lock, and yet the next workflow gets the same one.
        Test: `test_a_body_whose_code_a_suspension_would_run_is_replayed`.
        """
        known = self._own.get(id(lock))
        if known is not None and known() is lock:
            return True
        if not presumes_own or is_in_weak_container(lock):
            return False
        self._presumed[id(lock)] = ref(lock)
        return True
