"""Whether a pass is quiet: none of its tasks or callbacks is about to run."""

from __future__ import annotations

import asyncio
from collections import deque
from contextvars import Context, ContextVar, copy_context
from typing import Protocol
from weakref import ref

from durable_core._engine.branches import Task, scope
from durable_core._engine.introspection import (
    context_of_callback,
    is_timeout_of_wait,
    ready_callbacks,
    reference_count,
)
from durable_core._engine.streams import current

# how long to wait on an event loop that does not show what it is about to run, such as uvloop
_BLIND_TURNS = 40
_MOST_TURNS = 200  # a task that spins on `sleep(0)` must not hold up the others forever
_FEW_CALLBACKS = 16  # to look through more takes longer than to count references

_is_effect: ContextVar[bool] = ContextVar("durable_is_effect", default=False)


def context_for_effect() -> Context:
    """Returns a copy of the current context, whose tasks do not keep a pass from being quiet."""
    context = copy_context()
    context.run(_is_effect.set, True)
    return context


def begin_body() -> None:
    """Notes that the calling task runs a workflow function, even inside another workflow's step."""
    if _is_effect.get():
        _is_effect.set(False)


class Marked(Protocol):
    """Has the mark of a pass, see `scope`. Nothing else may keep a reference to that."""

    mark: object
    body: Task | None


class Quiet:
    """Looks at the event loop's queue of callbacks.

    Those of the pass are known by `stream` in their context.
    """

    def __init__(self, marked: Marked, stream: object) -> None:
        self._marked, self._stream = marked, stream
        self._loop = asyncio.get_running_loop()
        self._ready = ready_callbacks(self._loop)
        self._may_be_eager = self._loop.get_task_factory() is not None
        # Weak, or what its context refers to would count as shared. [RUN-SUSPEND-SHARED]
        self._last_foreign: ref[asyncio.Handle] | None = None

    def now(self) -> bool:
        """Returns whether nothing else of the pass will run once the calling task waits.

        If in doubt, it returns false.
        """
        if self._may_be_eager and asyncio.current_task() is not self._marked.body:
            # it may run inside the task that made it, which continues without being in the queue
            return False
        ready = self._ready
        if ready is None:
            return self.is_only_branch()
        if not ready:
            return True
        if self._last_foreign is not None and ready[-1] is self._last_foreign():
            return True  # nothing was added since the last look
        if len(ready) > _FEW_CALLBACKS and self.is_only_branch():
            return True
        return self._has_no_callback(ready)

    def after(self, turns: int) -> bool:
        """Returns whether the pass is quiet, for a callback that has waited so many loop turns."""
        if self._ready is None:
            return turns >= _BLIND_TURNS
        return turns >= _MOST_TURNS or self._has_no_callback(self._ready)

    def has_due_timeout(self) -> bool:
        """Says whether an `asyncio.wait` of the pass times out in this turn of the event loop."""
        due = filter(is_timeout_of_wait, list(self._ready or ()))
        contexts = map(context_of_callback, due)
        return any(one.get(current) is self._stream and not one.get(_is_effect) for one in contexts)

    def _has_no_callback(self, ready: deque[asyncio.Handle]) -> bool:
        handle = None
        try:
            for handle in ready:
                context = context_of_callback(handle)
                if context.get(current) is self._stream and not context.get(_is_effect):
                    return False
        except RuntimeError:  # a thread has added to it
            return False
        self._last_foreign = None if handle is None else ref(handle)
        return True

    def is_only_branch(self) -> bool:
        """Returns whether the calling task is the only branch: any other refers to the mark."""
        token = scope.set(None)
        try:
            return reference_count(self._marked.mark) <= 3  # its owner, the token and the argument
        finally:
            scope.reset(token)
